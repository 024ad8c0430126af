//! Objects of the links between nodes.

pub(super) const OBJECTS: &[(&str, &[&str])] = &[
    ("Links", &["links: [Link]", "total: integer", "missing: [MissingNode]"]),
    (
        "Link",
        &[
            "from: node",
            "from_region: string",
            "to: node",
            "to_region: string",
            "rtt_us: integer",
            "min_rtt_us: integer",
            "queue_delay_us: integer",
            "loss_ppm: integer",
            "send_bps: integer",
            "sent_bytes: integer",
            "lost_bytes: integer",
            "rooms: integer",
            "suspended_rooms: integer",
            "skipped_ms: integer",
        ],
    ),
    ("MissingNode", &["node: node", "reason: missing_reason"]),
];
