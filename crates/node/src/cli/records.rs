//! `tidewater room records`: what the control plane stores for rooms.

use clap::Args;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use wire::RoomId;

use super::{Ask, client::Client, table::table};
use crate::{admin::view, config::Sources};

#[derive(Debug, Args)]
pub(super) struct Records {
    /// Room name, as app/name; if omitted, list all rooms that have records, largest first
    #[arg(value_parser = RoomId::parse)]
    room: Option<RoomId>,
    /// Remove an unreadable record
    #[arg(long, requires = "room", num_args = 2, value_names = ["KIND", "ID"])]
    remove: Vec<String>,
    #[command(flatten)]
    ask: Ask,
}

pub(super) fn execute(command: Records, sources: Sources) -> anyhow::Result<()> {
    let Records { room, remove, ask } = command;
    let client = Client::new(&ask, sources)?;
    let Some(room) = room else { return list_rooms(&client, &ask) };
    let path = format!("/api/v1/rooms/{room}/records");
    for record in remove.as_chunks::<2>().0 {
        let [kind, id] = record.each_ref().map(|text| utf8_percent_encode(text, NON_ALPHANUMERIC));
        client.delete(&format!("{path}?kind={kind}&id={id}"))?;
    }
    let found: view::RoomRecords = client.get(&path)?;
    if ask.json {
        println!("{}", serde_json::to_string(&found.records)?);
        return Ok(());
    }
    let rows = found.records.iter().map(|record| {
        let (id, readable) = (record.id.escape_debug(), if record.readable { "yes" } else { "no" });
        [record.kind.clone(), id.to_string(), record.bytes.to_string(), readable.to_owned()]
    });
    print!("{}", table(["KIND", "ID", "BYTES", "READABLE"], &Vec::from_iter(rows)));
    let bytes: u64 = found.records.iter().map(|record| record.bytes).sum();
    println!("{bytes} of {} bytes used", found.limit_bytes);
    Ok(())
}

fn list_rooms(client: &Client, ask: &Ask) -> anyhow::Result<()> {
    let mut page: view::RecordUsage = client.get("/api/v1/room-records")?;
    let mut rooms = page.rooms;
    while let Some(after) = page.next {
        page = client.get(&format!("/api/v1/room-records?after={after}"))?;
        rooms.extend(page.rooms);
    }
    rooms.sort_by_key(|room| std::cmp::Reverse(room.bytes));
    if ask.json {
        println!("{}", serde_json::to_string(&rooms)?);
        return Ok(());
    }
    let rows = rooms.iter().map(|room| {
        let counts = room.counts.iter().map(|(kind, count)| format!("{count} {kind}"));
        [room.room.clone(), room.bytes.to_string(), Vec::from_iter(counts).join(", ")]
    });
    print!("{}", table(["ROOM", "BYTES", "RECORDS"], &Vec::from_iter(rows)));
    let bytes: u64 = rooms.iter().map(|room| room.bytes).sum();
    println!("{bytes} of {} bytes used", page.limit_bytes);
    Ok(())
}
