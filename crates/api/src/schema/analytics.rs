//! Objects of a room's statistics.

pub(super) const OBJECTS: &[(&str, &[&str])] = &[
    (
        "Stats",
        &[
            "room: room",
            "minutes: [StatsMinute]",
            "totals: StatsTotals",
            "locations: [Location]",
            "next: integer|null",
        ],
    ),
    (
        "StatsMinute",
        &[
            "at_ms: integer",
            "online: integer",
            "joins: integer",
            "leaves: integer",
            "messages: integer",
            "likes: integer",
            "gifts: integer",
            "gift_value: integer",
            "watched_ms: integer",
            "watched_ms_by_protocol: {integer}",
            "qoe: Qoe",
        ],
    ),
    (
        "StatsTotals",
        &[
            "joins: integer",
            "leaves: integer",
            "messages: integer",
            "likes: integer",
            "gifts: integer",
            "gift_value: integer",
            "watched_ms: integer",
            "watched_ms_by_protocol: {integer}",
            "qoe: Qoe",
        ],
    ),
    (
        "Qoe",
        &[
            "starts: integer",
            "startup_ms: integer",
            "played_ms: integer",
            "stalls: integer",
            "stalled_ms: integer",
            "latency_samples: integer",
            "latency_ms: integer",
            "errors: integer",
        ],
    ),
    ("Location", &["country: string", "province: string", "joins: integer"]),
];
