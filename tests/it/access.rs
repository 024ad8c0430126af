//! Credentials, their issuers and their revocation.

mod auth_matrix;
mod credentials;
mod issuers;
mod revocations;
mod secrets;
