/**
 * The tables of `make players`: codecs, and changes in mid-stream.
 *
 * Firefox and WebKitGTK run apart from the other players: together they overload two cores.
 */
import { openBrowser } from '../browser.mjs';
import { printChanges } from './changes.ts';
import { printCodecs } from './codecs.ts';
import { libraries, watchPages } from './pages.ts';

const only = process.env['LAB_GROUP'];
if (only !== 'pages') {
  const { page, close } = await openBrowser();
  try {
    const group = { pages: libraries(page.context()), hasPrograms: true };
    await printCodecs(group);
    await printChanges(group);
  } finally {
    await close();
  }
}
if (only !== 'others') {
  await printCodecs({ pages: watchPages(true), hasPrograms: false });
  await printChanges({ pages: watchPages(false), hasPrograms: false });
}
