/** Generates the API's types from the OpenAPI document, which a Rust test keeps equal to the server's. */
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { compile } from 'json-schema-to-typescript';

const text = await readFile(join(import.meta.dirname, '../docs/openapi.json'), 'utf8');
// With keywords beside a reference, the generator would declare a numbered copy of the referenced type.
const document = JSON.parse(text.replaceAll('#/components/schemas/', '#/$defs/'), (_, value) => (value?.$ref ? { $ref: value.$ref } : value));
const types = await compile({ type: 'object', $defs: document.components.schemas }, 'Schemas', {
  additionalProperties: false,
  unreachableDefinitions: true,
  bannerComment: '// Generated from docs/openapi.json by api-types.mjs. Do not edit.',
});
await writeFile(join(import.meta.dirname, 'src/console/openapi.d.ts'), types);
