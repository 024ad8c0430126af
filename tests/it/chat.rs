//! Chat, gifts and application events.

pub(crate) mod applications;
mod event_source;
mod events;
mod frames;
mod hostile_members;
mod inheritance;
pub(crate) mod members;
mod moderation;
mod paid;
pub(crate) mod protections;
mod reconnects;
mod room_state;
mod rooms;
pub(crate) mod sanctions;
