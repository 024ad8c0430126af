//! Admission of viewers.

pub(crate) mod credentials;
pub(crate) mod seats;
pub(crate) mod webhooks;
