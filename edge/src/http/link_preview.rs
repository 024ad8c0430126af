//! The watch page with Open Graph tags, for programs that draw a preview of a shared link.
//!
//! Browsers get the page as it was built, so they never wait for a title. The tags of a private room name only the
//! site, and are the same whether or not the room exists.

use http::HeaderMap;
use wire::RoomId;

use super::reply::Reply;
use super::{App, Caller, pages};
use crate::assets;

const PAGE: &str = "watch.html";
/// Every browser sends one of these when it navigates.
const OF_BROWSERS: [&str; 2] = ["upgrade-insecure-requests", "sec-fetch-dest"];
/// Characters of a title that are shown.
const MAX_TITLE_CHARS: usize = 200;

/// `/watch/{app}/{name}`
pub(crate) async fn watch_page(app: &App, caller: &Caller<'_>, room: &RoomId) -> Reply {
    if is_browser(caller.headers) {
        return pages::page(PAGE, caller.headers);
    }
    let site = app.config.settings.pages.name.as_deref().unwrap_or("Tidewater");
    let mut tags = vec![("og:type", "video.other".to_owned()), ("og:site_name", site.to_owned())];
    if pages::is_public(app, room) {
        let live = app.rooms.list().await.into_iter().find(|summary| summary.room == *room);
        if live.is_some() {
            let (peer, is_tls) = (caller.conn.peer().ip(), app.config.tls.is_some());
            let here = || app.proxies.base_url(peer, caller.headers, is_tls);
            let base = app.config.settings.viewer_url().unwrap_or_else(here);
            tags.push(("og:image", format!("{base}/{room}/cover.jpg")));
        }
        let title = match live {
            Some(live) => live.title,
            None => app.rooms.stored_title(room).await,
        };
        let title = title.unwrap_or_else(|| room.to_string());
        tags.push(("og:title", title.chars().take(MAX_TITLE_CHARS).collect()));
    } else {
        tags.push(("og:title", site.to_owned()));
    }
    let html = with_tags(&String::from_utf8_lossy(&assets::page(PAGE).bytes), &tags);
    pages::generated(html, caller.headers)
}

fn is_browser(headers: &HeaderMap) -> bool {
    OF_BROWSERS.iter().any(|name| headers.contains_key(*name))
}

fn with_tags(html: &str, tags: &[(&str, String)]) -> String {
    let tag = |(name, text): &(&str, String)| {
        let text = text.replace('&', "&amp;").replace('"', "&quot;").replace('<', "&lt;");
        format!("<meta property=\"{name}\" content=\"{text}\">\n")
    };
    html.replacen("<title>", &(tags.iter().map(tag).collect::<String>() + "<title>"), 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn title_stays_text() {
        let page = with_tags("<title>T</title>", &[("og:title", "\"><script>&".to_owned())]);
        let tag = r#"<meta property="og:title" content="&quot;>&lt;script>&amp;">"#;
        assert_eq!(page, format!("{tag}\n<title>T</title>"));
    }
}
