/** Writes each dashboard as JSON into the folder that the command line names: `npm run dashboards`. */
import { writeFileSync } from 'node:fs';
import { control } from './control.ts';
import { edge } from './edge.ts';
import { fleet } from './fleet.ts';
import { origin } from './origin.ts';
import { processing } from './processing.ts';
import { rooms } from './rooms.ts';

const folder = process.argv[2];
if (folder === undefined) throw new Error('usage: write FOLDER');
for (const [name, dashboard] of Object.entries({ fleet, origin, edge, rooms, control, processing })) {
  writeFileSync(`${folder}/${name}.json`, `${JSON.stringify(dashboard, null, 2)}\n`);
}
