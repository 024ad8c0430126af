//! `tidewater token …`

use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use super::{
    Ask,
    client::Client,
    table::{or_dash, table},
};
use crate::{
    admin::view::{
        AdminToken, AdminTokens, CreatedToken, NewAdminToken, NewToken, Revocation, Revocations,
        TokenTerms,
    },
    config::Sources,
};

#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Create a token for publishing, playback or chat, signed with auth.token_secret
    Create {
        /// Room name, as app/name, or app/* for all rooms of an app
        room: String,
        /// Role of the token's holder
        #[arg(long, value_enum, default_value_t = Role::Guest)]
        role: Role,
        /// User ID of the token's holder
        #[arg(long, value_name = "ID")]
        user: Option<String>,
        /// Display name of the user
        #[arg(long)]
        name: Option<String>,
        /// User profile to attach to each message, up to 512 bytes
        #[arg(long, value_name = "JSON", value_parser = super::chat::json_value)]
        profile: Option<serde_json::Value>,
        /// Token lifetime, such as 90s, 10m or 24h
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = lifetime)]
        ttl: Duration,
        #[command(flatten)]
        terms: Terms,
        #[command(flatten)]
        ask: Ask,
    },
    /// Create a scoped token for an API client
    Admin {
        /// Name of the client in audit events
        name: String,
        /// Scope to grant: read, rooms, keys, moderate or cluster; may be repeated
        #[arg(long = "scope", required = true)]
        scopes: Vec<String>,
        /// Token lifetime, such as 24h or 30d
        #[arg(long, value_name = "TIME", default_value = "30d", value_parser = lifetime)]
        ttl: Duration,
        #[command(flatten)]
        ask: Ask,
    },
    /// List the scoped tokens of API clients
    List {
        #[command(flatten)]
        ask: Ask,
    },
    /// Revoke tokens and end the sessions that use them
    Revoke {
        #[command(flatten)]
        which: Which,
        /// Reason for the revocation
        #[arg(long, default_value = "")]
        reason: String,
        #[command(flatten)]
        ask: Ask,
    },
    /// Lift a revocation
    Pardon {
        #[command(flatten)]
        which: Which,
        #[command(flatten)]
        ask: Ask,
    },
    /// List revocations
    Revoked {
        #[command(flatten)]
        ask: Ask,
    },
}

/// Permissions and limits of a token.
#[derive(Debug, Args)]
pub(super) struct Terms {
    /// Permissions that replace the role's: watch (or live, replay, download), archive, chat, gift, moderate, publish
    #[arg(long, value_name = "LIST", value_delimiter = ',')]
    caps: Option<Vec<String>>,
    /// Maximum number of the user's concurrent playback sessions
    #[arg(long, value_name = "N")]
    max_sessions: Option<std::num::NonZeroU16>,
    /// End active playback sessions when the token expires
    #[arg(long)]
    end_at_expiry: bool,
    /// Mark the user as a follower of the host, for followers-only chat
    #[arg(long)]
    follows: bool,
    /// Level of the user, for chat that requires a minimum level
    #[arg(long, value_name = "N")]
    level: Option<u32>,
}

/// Selects tokens by ID, user or room.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(super) struct Which {
    /// Select one token by its ID (the jti claim)
    #[arg(long, value_name = "ID", conflicts_with_all = ["user", "room"])]
    id: Option<String>,
    /// Select the tokens of this user
    #[arg(long, value_name = "ID")]
    user: Option<String>,
    /// Select the tokens for this room (app/name) or app (app/*)
    #[arg(long, value_name = "ROOM")]
    room: Option<String>,
}

/// The roles a token may name.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Role {
    Guest,
    Member,
    Mod,
    Host,
    Publisher,
}

pub(super) fn execute(command: Command, sources: Sources) -> anyhow::Result<()> {
    match command {
        Command::Create { .. } => create(command, sources),
        Command::Admin { name, scopes, ttl, ask } => {
            let expires_unix_s = (crate::timestamp::now_ms() / 1000).saturating_add(ttl.as_secs());
            let body = NewAdminToken { name, scopes, expires_unix_s };
            let made: CreatedToken =
                Client::new(&ask, sources)?.post("/api/v1/admin-tokens", &body)?;
            match ask.json {
                true => println!("{}", serde_json::to_string(&made)?),
                false => {
                    println!("{}", made.token);
                    // Beside the token, which scripts read.
                    eprintln!("its id, to revoke it by: {}", made.id);
                }
            }
            Ok(())
        }
        Command::List { ask } => list(&ask, sources),
        Command::Revoke { which, reason, ask } => {
            let Which { id, user, room } = which;
            let body = Revocation { token: id, user, room, reason, ..Revocation::default() };
            let made: Revocation =
                Client::new(&ask, sources)?.post("/api/v1/revocations", &body)?;
            match ask.json {
                true => println!("{}", serde_json::to_string(&made)?),
                false => println!("{}", super::table::printable(&revoked_what(&made))),
            }
            Ok(())
        }
        Command::Pardon { which, ask } => {
            let Which { id, user, room } = which;
            let named = [("token", id), ("user", user), ("room", room)];
            let named = named.into_iter().filter_map(|(key, value)| Some((key, value?)));
            let query: Vec<_> =
                named.map(|(key, value)| format!("{key}={}", escaped(&value))).collect();
            let path = format!("/api/v1/revocations?{}", query.join("&"));
            Client::new(&ask, sources)?.delete(&path)?;
            match ask.json {
                true => println!("{}", serde_json::json!({ "pardoned": true })),
                false => println!("no longer revoked"),
            }
            Ok(())
        }
        Command::Revoked { ask } => revoked(&ask, sources),
    }
}

fn list(ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let client = Client::new(ask, sources)?;
    let mut all: Vec<AdminToken> = Vec::new();
    let mut path = "/api/v1/admin-tokens".to_owned();
    loop {
        let page: AdminTokens = client.get(&path)?;
        all.extend(page.tokens);
        match page.next {
            Some(after) => path = format!("/api/v1/admin-tokens?after={after}"),
            None => break,
        }
    }
    if ask.json {
        println!("{}", serde_json::to_string(&all)?);
        return Ok(());
    }
    let now_s = crate::timestamp::now_ms() / 1000;
    let row = |token: AdminToken| {
        let expires = left(token.expires_unix_s.saturating_sub(now_s));
        let revoked = if token.revoked { "yes" } else { "no" };
        [token.id, token.name, token.scopes.join(","), expires, revoked.to_owned()]
    };
    let rows: Vec<_> = all.into_iter().map(row).collect();
    print!("{}", table(["ID", "NAME", "SCOPES", "EXPIRES", "REVOKED"], &rows));
    Ok(())
}

/// Time that is left, in its largest unit.
fn left(seconds: u64) -> String {
    match seconds {
        s if s < 120 => format!("in {s}s"),
        s if s < 2 * 3600 => format!("in {}m", s / 60),
        s if s < 2 * 86_400 => format!("in {}h", s / 3600),
        s => format!("in {}d", s / 86_400),
    }
}

/// Scope of a revocation. Tokens of the API have no user: a name given for one reaches none of them.
fn revoked_what(made: &Revocation) -> String {
    let room = made.room.as_deref().filter(|room| *room != "*");
    match (&made.token, &made.user, room) {
        (Some(id), ..) => format!("revoked: the token {id}"),
        (_, Some(user), room) => format!(
            "revoked: tokens for {} issued to user {user} until now; to revoke an API token, use \
             --id",
            room.unwrap_or("all rooms"),
        ),
        (_, None, room) => {
            format!("revoked: tokens and keys for {} issued until now", room.unwrap_or("all rooms"))
        }
    }
}

fn revoked(ask: &Ask, sources: Sources) -> anyhow::Result<()> {
    let client = Client::new(ask, sources)?;
    let mut all = Vec::new();
    let mut path = "/api/v1/revocations".to_owned();
    loop {
        let page: Revocations = client.get(&path)?;
        all.extend(page.revocations);
        match page.next {
            Some(after) => path = format!("/api/v1/revocations?after={after}"),
            None => break,
        }
    }
    if ask.json {
        println!("{}", serde_json::to_string(&all)?);
        return Ok(());
    }
    let rows: Vec<_> = all
        .into_iter()
        .map(|one| [or_dash(one.token), or_dash(one.user), or_dash(one.room), one.reason])
        .collect();
    print!("{}", table(["TOKEN", "USER", "ROOM", "REASON"], &rows));
    Ok(())
}

/// Text as part of a query (RFC 3986 section 2.1).
pub(super) fn escaped(text: &str) -> String {
    text.bytes().fold(String::new(), |mut out, byte| {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02X}"));
        }
        out
    })
}

fn create(command: Command, sources: Sources) -> anyhow::Result<()> {
    let Command::Create { room, role, user, name, profile, ttl, terms, ask } = command else {
        return Ok(());
    };
    let profile = profile.map(|json| json.to_string()).unwrap_or_default();
    let now_s = base::clock::unix_s();
    let role =
        role.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned());
    let Terms { caps, max_sessions, end_at_expiry, follows, level } = terms;
    let body = NewToken {
        terms: TokenTerms { caps, max_sessions, end_at_expiry, follows, level },
        room,
        role,
        user,
        name,
        profile,
        expires_unix_s: now_s.saturating_add(ttl.as_secs()),
    };
    let made: CreatedToken = Client::new(&ask, sources)?.post("/api/v1/tokens", &body)?;
    if ask.json {
        println!("{}", serde_json::to_string(&made)?);
    } else {
        println!("{}", made.token);
    }
    Ok(())
}

pub(super) fn lifetime(text: &str) -> Result<Duration, String> {
    match crate::config::types::duration(text) {
        Ok(ttl) if !ttl.is_zero() => Ok(ttl),
        Ok(_) => Err("must be greater than zero".to_owned()),
        Err(why) => Err(why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revocation_names_its_scope() {
        let said = |token: Option<&str>, user: Option<&str>, room: Option<&str>| {
            let owned = |text: Option<&str>| text.map(str::to_owned);
            let (token, user, room) = (owned(token), owned(user), owned(room));
            revoked_what(&Revocation { token, user, room, ..Revocation::default() })
        };
        assert_eq!(said(Some("j1"), None, None), "revoked: the token j1");
        let shop = said(None, Some("shop"), Some("*"));
        assert!(shop.contains("for all rooms issued to user shop"), "{shop}");
        assert!(shop.contains("to revoke an API token, use --id"), "{shop}");
        assert!(said(None, Some("u7"), Some("live/c")).contains("for live/c issued to user u7"));
        assert!(said(None, None, Some("live/c")).contains("tokens and keys for live/c"));
    }
}
