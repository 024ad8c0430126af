/** Writes each dashboard as JSON into the folder that the command line names: `npm run dashboards`. */
import { writeFileSync } from 'node:fs';
import { control } from './control';
import { edge } from './edge';
import { fleet } from './fleet';
import { origin } from './origin';
import { processing } from './processing';
import { rooms } from './rooms';

const folder = process.argv[2];
if (folder === undefined) throw new Error('usage: write FOLDER');
for (const [name, dashboard] of Object.entries({ fleet, origin, edge, rooms, control, processing })) {
  writeFileSync(`${folder}/${name}.json`, `${JSON.stringify(dashboard, null, 2)}\n`);
}
