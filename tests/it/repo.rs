//! The repository: its rules, documents and deployment files.

mod dashboards;
mod deployment;
mod documents;
mod kubernetes;
mod rules;
mod version;
