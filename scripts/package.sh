#!/usr/bin/env bash
# Packs Tidewater for Debian and its kin (.deb) and for any Linux (.tar.gz, to be unpacked in /usr/local).
#
#   scripts/package.sh FOLDER BINARY
#
# The packages land in FOLDER. The binary keeps its symbols, for backtraces. LEVEL=1 packs quickly, for tests.
set -euo pipefail
umask 022
cd "$(dirname "$0")/.."

folder=$1 binary=$2
version=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$folder"

# Installs everything below PREFIX for programs that will be in BIN.
stage() {
  local prefix=$1 bin=$2 doc=$1/share/doc/tidewater page unit shell
  install -D -m 755 -t "$prefix/bin" "$work/tidewater" deploy/tidewater-backup
  for unit in deploy/systemd/*@.*; do
    install -D -m 644 -t "$prefix/lib/systemd/system" "$unit"
    sed -i "s|/usr/local/bin/|$bin/|g" "$prefix/lib/systemd/system/${unit##*/}"
  done
  install -D -m 644 -t "$prefix/lib/sysctl.d" deploy/systemd/90-tidewater.conf
  install -D -m 644 -t "$prefix/lib/modules-load.d" deploy/systemd/tidewater-modules.conf

  install -d "$prefix/share/man/man1"
  "$work/tidewater" manual "$prefix/share/man/man1"
  install -m 644 deploy/tidewater-backup.1 "$prefix/share/man/man1"
  gzip -9n "$prefix"/share/man/man1/*.1
  while read -r shell file; do
    install -D -m 644 /dev/stdin "$prefix/share/$file" < <("$work/tidewater" completion "$shell")
  done <<-END
	bash bash-completion/completions/tidewater
	zsh zsh/vendor-completions/_tidewater
	fish fish/vendor_completions.d/tidewater.fish
	END

  # Not in share/doc, which minimal systems leave out.
  install -D -m 644 -t "$prefix/share/tidewater/prometheus" deploy/prometheus/{alerts,fleet,prometheus}.yml
  install -D -m 644 -t "$prefix/share/tidewater/alertmanager" deploy/alertmanager/alertmanager.yml
  install -D -m 644 -t "$prefix/share/tidewater/grafana" deploy/grafana/*.json

  install -D -m 644 -t "$doc" docs/*.md CHANGELOG.md deploy/NOTICE
  for page in docs/*/*.md; do install -D -m 644 "$page" "$doc/${page#docs/}"; done
  install -D -m 644 -t "$doc/images" docs/images/*.png
  install -m 644 deploy/README.md "$doc/deploy.md"
  # These two pages are in the top folder of the manual here.
  sed -i -E 's#\]\((\.\./)?deploy/README\.md#](deploy.md#g; s#\]\((\.\./)?docs/#](#g' "$doc"/*.md
  sed -i -E 's#\]\(\.\./\.\./deploy/README\.md#](../deploy.md#g; s#\]\(\.\./\.\./CHANGELOG#](../CHANGELOG#g' "$doc"/*/*.md
  install -D -m 644 -t "$doc/examples" deploy/config/*.toml deploy/nginx/*.conf deploy/caddy/Caddyfile deploy/sysctl/*.conf
  install -m 644 web/dist/assets/licenses.txt "$doc/web-licenses.txt"
}

strip --strip-debug -o "$work/tidewater" "$binary"

archive=$folder/tidewater-$version-$(uname -m)-linux.tar.gz
stage "$work/tidewater-$version" /usr/local/bin
cat LICENSE deploy/NOTICE >"$work/tidewater-$version/share/doc/tidewater/copyright"
tar --create --use-compress-program "gzip -n${LEVEL:-9}" --file "$archive" --owner=0 --group=0 -C "$work" "tidewater-$version"

root=$work/deb
stage "$root/usr" /usr/bin
install -D -m 644 -t "$root/etc/tidewater" deploy/config/solo.toml
cat deploy/debian/copyright deploy/NOTICE >"$root/usr/share/doc/tidewater/copyright"
install -D -m 644 /dev/stdin "$root/usr/share/lintian/overrides/tidewater" <<END
# Backtraces need the symbol table.
tidewater: unstripped-binary-or-object [usr/bin/tidewater]
# The RTSP client only recognises this server by its name.
tidewater: embedded-library liblivemedia [usr/bin/tidewater]
END
maintainer='The Tidewater authors <tidewater@example.org>'
changed=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
gzip -9n >"$root/usr/share/doc/tidewater/changelog.gz" <<END
tidewater ($version) stable; urgency=medium

  * See CHANGELOG.md and operate/upgrading.md in this folder.

 -- $maintainer  $(date --utc --rfc-email --date "@$changed")
END
install -D -m 755 -t "$root/DEBIAN" deploy/debian/{postinst,prerm,postrm}
(cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
echo /etc/tidewater/solo.toml >"$root/DEBIAN/conffiles"
# dpkg-shlibdeps wants a source package around the binary.
mkdir "$work/debian"
printf 'Source: tidewater\n\nPackage: tidewater\nArchitecture: any\n' >"$work/debian/control"
libraries=$(cd "$work" && dpkg-shlibdeps -O tidewater | sed 's/^shlibs:Depends=//')
architecture=$(dpkg --print-architecture)
cat >"$root/DEBIAN/control" <<END
Package: tidewater
Version: $version
Architecture: $architecture
Maintainer: $maintainer
Installed-Size: $(du -sk --exclude=DEBIAN "$root" | cut -f1)
Depends: $libraries, adduser, ca-certificates
Suggests: ffmpeg
Section: video
Priority: optional
Homepage: $(sed -n 's/^repository = "\(.*\)"$/\1/p' Cargo.toml)
Description: live relay cluster
 Takes live streams over RTMP, replicates them between nodes over QUIC and
 serves them as HLS, Low-Latency HLS, HTTP-FLV and WebSocket-FLV, with chat.
END
dpkg-deb --root-owner-group --build -Zxz "-z${LEVEL:-6}" "$root" "$folder/tidewater_${version}_$architecture.deb" >/dev/null
ls -sh "$folder"
