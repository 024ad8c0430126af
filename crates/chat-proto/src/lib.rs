//! The chat protocol between clients and edges, and the algorithms that homes and edges share. Pure.
//!
//! [`model`] has one set of types for JSON and Protobuf frames; [`ring`] keeps a room's recent items; [`census`]
//! counts distinct members; [`text`] normalises messages and names.

pub mod census;
pub mod model;
pub mod ring;
pub mod text;

pub use census::Census;
pub use model::{Body, Client, Code, Item, Lane, Position, Role, Server, User};
pub use ring::Ring;
