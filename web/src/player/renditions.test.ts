import { expect, test } from 'vitest';
import { flvUrl, parseQuality, playlistUrl, readRenditions, renditionLabel } from './renditions';

const LIST = `#EXTM3U
#EXT-X-VERSION:6
#EXT-X-INDEPENDENT-SEGMENTS
#EXT-X-STREAM-INF:BANDWIDTH=4000000,AVERAGE-BANDWIDTH=3500000,CODECS="avc1.4d401f,mp4a.40.2",RESOLUTION=1280x720,FRAME-RATE=30.000,CLOSED-CAPTIONS=NONE
c/main.m3u8?token=t
#EXT-X-STREAM-INF:BANDWIDTH=900000,CODECS="avc1.42c01e,mp4a.40.2",RESOLUTION=854x480,CLOSED-CAPTIONS=NONE
c/480p.m3u8?token=t
#EXT-X-STREAM-INF:BANDWIDTH=140000,CODECS="mp4a.40.2",CLOSED-CAPTIONS=NONE
c/audio.m3u8?token=t
`;

test('renditions_are_read_in_order', () => {
  const found = readRenditions(LIST);
  expect(found.map((rendition) => rendition.name)).toEqual(['main', '480p', 'audio']);
  expect(found.map(renditionLabel)).toEqual(['720p (source)', '480p', 'Audio only']);
  expect(found[1]?.bitrateBps).toBe(900_000);
  expect(readRenditions('not a playlist')).toEqual([]);
});

test('each_rendition_has_urls', () => {
  expect(playlistUrl('http://h/live/c.m3u8?token=t', 'audio')).toBe('http://h/live/c/audio.m3u8?token=t');
  expect(flvUrl('http://h/live/c.flv', '480p')).toBe('http://h/live/c.flv?q=480p');
  expect(flvUrl('http://h/live/c.flv?token=t', '480p')).toBe('http://h/live/c.flv?token=t&q=480p');
  expect(flvUrl('http://h/live/c.flv', null)).toBe('http://h/live/c.flv');
});

test('only_names_are_taken_from_the_address', () => {
  expect(parseQuality('480p')).toBe('480p');
  for (const text of [null, '', '480P', 'a/b', '-a', '../x']) expect(parseQuality(text)).toBeNull();
});
