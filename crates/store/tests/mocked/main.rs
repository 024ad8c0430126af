//! The store against a folder, and against scripted servers for what MinIO does not do.

mod credentials;
mod mock;
mod objects;
mod versions;
