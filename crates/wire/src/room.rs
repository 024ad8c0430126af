//! Chat messages between edges and homes ([`relay`]), in which the items of [`chat_proto`] travel as Protobuf.

pub mod relay;

pub use chat_proto::*;
