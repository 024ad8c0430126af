-- Tables of event store schema 2, as release 0.1.0 makes them.
CREATE TABLE tidewater_schema (version BIGINT NOT NULL);
INSERT INTO tidewater_schema VALUES (2);
CREATE TABLE gifts (
    id {serial},
    at_ms BIGINT NOT NULL,
    room TEXT NOT NULL,
    user_id TEXT NOT NULL,
    client_id TEXT NOT NULL,
    reuse BIGINT NOT NULL,
    gift TEXT NOT NULL,
    count BIGINT NOT NULL,
    order_id TEXT NOT NULL,
    value BIGINT NOT NULL,
    region TEXT NOT NULL,
    client BIGINT NOT NULL,
    address BIGINT NOT NULL,
    detail TEXT NOT NULL,
    node TEXT NOT NULL,
    asked_epoch BIGINT NOT NULL,
    epoch BIGINT,
    pos BIGINT,
    UNIQUE (room, user_id, client_id, reuse)
);
CREATE UNIQUE INDEX gifts_order ON gifts (order_id) WHERE order_id <> '';
CREATE INDEX gifts_unsequenced ON gifts (room, id) WHERE epoch IS NULL;
CREATE INDEX gifts_time ON gifts (at_ms, id);
CREATE TABLE fences (
    room TEXT PRIMARY KEY,
    epoch BIGINT NOT NULL,
    at_ms BIGINT NOT NULL
);
CREATE TABLE events (
    id {serial},
    at_ms BIGINT NOT NULL,
    kind BIGINT NOT NULL,
    room TEXT NOT NULL,
    user_id TEXT NOT NULL,
    region TEXT NOT NULL,
    client BIGINT NOT NULL,
    address BIGINT NOT NULL,
    detail TEXT NOT NULL,
    node TEXT NOT NULL
);
CREATE INDEX events_time ON events (at_ms, id);
CREATE TABLE broadcasts (
    room TEXT NOT NULL,
    generation BIGINT NOT NULL,
    epoch BIGINT NOT NULL,
    since_ms BIGINT NOT NULL,
    until_ms BIGINT NOT NULL,
    peak BIGINT NOT NULL,
    watched_s BIGINT NOT NULL,
    PRIMARY KEY (room, generation, epoch)
);
CREATE INDEX broadcasts_time ON broadcasts (since_ms);
