#!/usr/bin/env bash
# Follows docs/operate/production.md and deploy/README.md with the .deb of a folder, on Debian 12 machines that boot
# systemd. Prints a transcript, which is also left in FOLDER/transcript.txt. Needs root, or sudo.
#
#   scripts/try-systemd.sh FOLDER [cluster] [manual]
set -euo pipefail

if [ "$(id -u)" != 0 ]; then exec sudo "$0" "$@"; fi
folder=$(realpath "$1")
shift
cd "$(dirname "$0")/.."
# shellcheck source=scripts/machines.sh
. scripts/machines.sh

# documented PAGE START: prints the page's first command that begins with START, without its comment.
documented() {
  local line
  while read -r line; do
    if [[ $line == "$2"* ]]; then echo "$line" && return; fi
  done < <(sed -nE ':join; /(\\|&&)$/{N; s/ *\\?\n */ /; bjoin}; s/ +# .*//; s/^ {4,}(sudo )?//p' "$1")
  fail "$1 has no command \"$2\""
}

# follow N START [ARGUMENTS]: runs that command of $page on a machine.
follow() {
  local command
  command=$(documented "$page" "$2")
  on "$1" "$command${3:+ $3}"
}

heading() { printf '\n=== %s (%s s)\n' "$1" $SECONDS; }
shows() { grep -qE -- "$1" "$work/output" || fail "the output lacks \"$1\""; }
printed() { awk -v label="$1" '$1 == label { print $2 }' "$work/output" | grep . || fail "the output lacks $1"; }
https() { curl --silent --show-error --fail --max-time 10 --cacert "$work/roots.crt" "$@"; }

install_on() {
  boot "$1"
  cp "$folder"/*.deb "$work/m$1/root"
  page=deploy/README.md follow "$1" 'apt install' '-qq -o Dpkg::Use-Pty=0 -o APT::Sandbox::User=root'
}

# push URL: publishes a test pattern until the next call.
push() {
  [ -z "${encoder:-}" ] || kill "$encoder" 2>/dev/null || true
  printf '\nencoder$ ffmpeg … -f flv %s\n' "$1"
  ffmpeg -nostdin -loglevel error -re -f lavfi -i testsrc2=size=320x180:rate=15 -f lavfi -i sine \
    -c:v libx264 -preset ultrafast -g 15 -c:a aac -tls_verify 1 -ca_file "$work/roots.crt" -f flv "$1" \
    >"$work/encoder.log" 2>&1 &
  encoder=$!
  disown
}

# watch URL: decodes a frame. curl checks the certificate, which ffmpeg does not do for HLS.
watch() {
  printf '\nviewer$ ffmpeg -i %s -frames:v 1 frame.png\n' "$1"
  rm -f "$work/frame.png"
  eventually 60 https "$1"
  eventually 60 timeout 20 ffmpeg -nostdin -loglevel error -i "$1" -frames:v 1 -y "$work/frame.png"
  ffprobe -loglevel error -show_entries stream=width,height -of default=noprint_wrappers=1 "$work/frame.png"
  kill -0 "$encoder" || fail "the encoder has ended: $(cat "$work/encoder.log")"
}

is_refused() { [ "$(https --output /dev/null --write-out '%{http_code}' "$1")" = 401 ]; }
has_recording() { find "$work/recordings" -type f -size +20k | grep -q .; }

cluster() {
  local page=docs/operate/production.md push_url watch_url hls_url n step secret
  secret=$(openssl rand -hex 32)
  heading "One machine"
  install_on 1
  shows 'tidewater init --domain'
  follow 1 'tidewater init --domain' "--set acme.directory=$acme/dir --set acme.ca=/etc/ssl/acme.pem"
  push_url=$(printed push) watch_url=$(printed watch) hls_url=$(printed HLS)
  [[ $hls_url == "https://$name/"* ]] || fail "$hls_url is not on port 443"
  push "$push_url"
  watch "$hls_url"
  https --output /dev/null "$watch_url"
  follow 1 'tidewater doctor'

  for n in 2 3; do
    heading "Machine $n joins"
    install_on $n
    follow 1 'tidewater cluster token --roles control'
    on $n "$(grep -o 'tidewater join .*' "$work/output" | head -1)"
  done
  resolve_to 1 2 3
  on 3 'tidewater cluster status'
  on 3 'tidewater doctor'

  heading "Backups, with and without the ledger"
  for n in 1 2; do
    on $n 'systemctl is-active tidewater-backup@node.timer; sleep 1; systemctl start tidewater-backup@node'
    on $n 'ls /var/lib/tidewater-backups/node'
    shows ^control-
    [ $n != 1 ] || shows ^events-
  done

  heading "Recording to a shared folder"
  page=deploy/README.md follow 1 'install -d -o tidewater'
  for n in 1 2 3; do
    on $n "printf '[record]\\nstore = \"file:/mnt/recordings\"\\n' >>/etc/tidewater/node.toml; systemctl restart tidewater@node"
  done
  push "$push_url"
  eventually 90 has_recording
  on 2 'tidewater recording list'

  heading "The first machine fails"
  power_off 1
  resolve_to 2 3
  eventually 30 inside 2 'tidewater cluster status | grep -w down'
  on 2 'tidewater cluster status'
  # Another room, so that no earlier frame can pass.
  on 2 'tidewater key create live/second'
  push "$(grep -oE 'rtmps://[^ ]+/second[^ ]*' "$work/output" | head -1)"
  on 3 'tidewater token create live/second'
  watch "https://$name/live/second.m3u8?token=$(head -1 "$work/output")"

  heading "It boots again"
  boot 1
  resolve_to 1
  push "$push_url"
  watch "$hls_url"

  heading "Rotating a secret"
  # The $ are the guide's.
  # shellcheck disable=SC2016
  for step in 'echo "${NEW:?}" > /etc/tidewater/node/auth.backup' 'echo "${NEW:?}" > /etc/tidewater/node/auth.token'; do
    for n in 1 2 3; do on $n "NEW=$secret; $(documented $page OLD=); $(documented $page "$step")"; done
  done
  eventually 30 inside 1 "tidewater doctor --no-stream"
  watch "$hls_url"
  for n in 1 2 3; do follow $n 'echo >'; done
  eventually 30 is_refused "$hls_url"
  echo "The token of the old secret is refused."
  for n in 1 2 3; do power_off $n; done
}

manual() {
  local page=deploy/README.md file=/etc/tidewater/solo.toml pid
  heading "solo.toml, as its comments say"
  resolve_to 4
  install_on 4
  on 4 "$(sed -n 's/^#   //p' deploy/config/solo.toml)"
  push "rtmp://$name/live/me$(grep -oE '\?token=[^ ]+' "$work/output" | head -1)"
  watch "http://$name:8080/live/me.m3u8"

  heading "HTTPS with certbot"
  follow 4 'certbot certonly' "--server $acme/dir --agree-tos --register-unsafely-without-email --quiet"
  sed -n '/^    \[http\]/,/^$/s/^    //p' $page >"$work/m4/root/http.toml"
  on 4 "sed -i -e '/^\\[http\\]/,/^\$/d' $file; cat http.toml | tee -a $file; systemctl restart tidewater@solo"
  on 4 'tidewater key create live/tls'
  push "rtmp://$name/live/tls$(grep -oE '\?token=[^ ]+' "$work/output" | head -1)"
  watch "https://$name/live/tls.m3u8"
  on 4 'certbot renew --force-renewal --no-random-sleep-on-renew --quiet'
  eventually 30 inside 4 'journalctl --unit tidewater@solo | grep "certificate reloaded"'
  cat "$work/attempt"

  heading "Reload, upgrade and removal"
  pid=$(inside 4 'systemctl show --value --property MainPID tidewater@solo')
  on 4 'systemctl reload tidewater@solo'
  eventually 30 inside 4 'journalctl --unit tidewater@solo | grep "configuration reloaded"'
  on 4 "echo 'no such = key' >>$file; if systemctl reload tidewater@solo; then exit 1; fi; sed -i '\$d' $file"
  on 4 'dpkg --install tidewater_*.deb'
  on 4 'systemctl show --value --property MainPID tidewater@solo'
  shows "^$pid\$"
  on 4 'dpkg --purge tidewater; ! systemctl is-active tidewater@solo && ls /var/lib/tidewater/solo/events.db'
  power_off 4
}

if [ $$ != 1 ]; then
  isolate "$PWD/scripts/try-systemd.sh" "$folder" "$@" 2>&1 | tee "$folder/transcript.txt"
  exit
fi
trap '[ $? = 0 ] || print_logs' EXIT
start_network
[ $# != 0 ] || set -- cluster manual
for part in "$@"; do "$part"; done
heading Passed
