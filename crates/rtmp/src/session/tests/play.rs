//! The session against players.

use super::*;

/// A player that waits for the shell's decision.
fn asking(name: &str) -> Encoder {
    let mut player = Encoder::connected(&[]);
    player.command("createStream", 2.0, &[Amf0::Null]).unwrap();
    player.answers();
    let event = player.command("play", 3.0, &[Amf0::Null, name.into(), (-2000.0).into()]).unwrap();
    assert!(matches!(event, Some(Event::PlayRequested { address: Ok(_) })), "{event:?}");
    player
}

fn playing() -> Encoder {
    let mut player = asking("x");
    player.session.accept_play();
    assert_eq!(player.codes(), ["NetStream.Play.Reset", "NetStream.Play.Start"]);
    player
}

#[test]
fn play_names_its_room() {
    for target in [
        Amf0::from("mp4:x?token=K"),
        Amf0::Object(vec![("streamName".to_owned(), "x?token=K".into())]),
    ] {
        let mut player = Encoder::connected(&[]);
        let event = player.command("play", 3.0, &[Amf0::Null, target]).unwrap();
        let Some(Event::PlayRequested { address: Ok(address) }) = event else {
            panic!("{event:?}");
        };
        assert_eq!((address.room.as_str(), address.token.as_deref()), ("live/x", Some("K")));
        assert_eq!(player.session.poll_deadline(), None, "undecided");
    }
}

#[test]
fn refused_player_receives_the_reason() {
    let mut player = asking("x");
    player.session.close("NetStream.Play.StreamNotFound", "no stream");
    let said = player.commands().remove(0);
    assert_eq!(said[3].get("level"), Some(&"error".into()));
    assert_eq!(said[3].get("description"), Some(&"no stream".into()));
}

#[test]
fn player_is_told_of_the_end() {
    let mut player = playing();
    player.session.finish_play("over");
    let answers = player.answers();
    let ends = |message: &Message| {
        message.kind == kind::USER_CONTROL && message.payload[..] == [0, 1, 0, 0, 0, 1]
    };
    assert_eq!(answers.iter().filter(|message| ends(message)).count(), 1, "StreamEOF");
    assert_eq!(answers.len(), 3);
    assert!(!player.session.is_playing());
}

#[test]
fn pause_and_seek_are_answered() {
    let mut player = playing();
    for (pauses, code) in [(true, "NetStream.Pause.Notify"), (false, "NetStream.Unpause.Notify")] {
        let values = [Amf0::Null, Amf0::Boolean(pauses), 5000.0.into()];
        assert_eq!(player.command("pause", 0.0, &values).unwrap(), Some(Event::Paused(pauses)));
        assert_eq!(player.codes(), [code]);
    }
    assert_eq!(player.command("seek", 0.0, &[Amf0::Null, 1.0.into()]).unwrap(), None);
    assert_eq!(player.codes(), ["NetStream.Seek.Notify"]);
}

#[test]
fn player_may_end_its_playback() {
    let ends: [(&str, Amf0); 3] =
        [("deleteStream", 1.0.into()), ("closeStream", Amf0::Null), ("play", Amf0::Boolean(false))];
    for (name, value) in ends {
        let mut player = playing();
        let other = player.command("deleteStream", 0.0, &[Amf0::Null, 9.0.into()]).unwrap();
        assert_eq!(other, None, "another stream");
        let event = player.command(name, 0.0, &[Amf0::Null, value]).unwrap();
        assert_eq!(event, Some(Event::Unplayed), "{name}");
    }
}

#[test]
fn one_stream_plays_at_a_time() {
    let mut player = playing();
    for name in ["play", "publish"] {
        assert_eq!(player.command(name, 4.0, &[Amf0::Null, "y".into()]).unwrap(), None, "{name}");
        assert_eq!(player.codes().len(), 1, "{name}");
    }
    assert!(player.session.is_playing());
}

#[test]
fn a_deleted_stream_gives_its_number_back() {
    let mut player = Encoder::connected(&[]);
    let mut created = || {
        player.command("createStream", 2.0, &[Amf0::Null]).unwrap();
        let number = player.commands().remove(0)[3].as_f64();
        player.command("deleteStream", 0.0, &[Amf0::Null, 1.0.into()]).unwrap();
        number
    };
    assert_eq!([created(), created()], [Some(1.0); 2]);
}

#[test]
fn long_playbacks_may_say_much() {
    let mut player = playing();
    for _ in 0..2 * MAX_STRANGER_BYTES / 4096 {
        player.message(kind::DATA_AMF0, 0, &[5; 4096]).unwrap();
    }
    assert!(player.session.is_playing(), "acknowledgements add up over hours");
}
