//! Clusters, viewers and networks that the tests of several subjects share.

pub(crate) mod browser;
pub(crate) mod crowd;
pub(crate) mod places;
pub(crate) mod postgres;
pub(crate) mod realtime;
pub(crate) mod shows;
pub(crate) mod sites;
pub(crate) mod wan;
