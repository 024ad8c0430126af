//! The repository: its rules, documents and deployment files.

mod cycles;
mod dashboards;
mod deployment;
mod documents;
mod kubernetes;
mod permissions;
mod rules;
mod version;
