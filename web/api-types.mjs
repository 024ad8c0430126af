/** Generates the API's types and its table of operations from the OpenAPI document, which a Rust test keeps equal to the server's. */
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

const nameOf = (schema) => schema?.$ref?.split('/').at(-1) ?? schema?.oneOf?.map(nameOf).find(Boolean);
const typeOf = (content) => (nameOf(content?.['application/json']?.schema) ? `Schema.${nameOf(content['application/json'].schema)}` : 'unknown');
const operations = Object.entries(document.paths).flatMap(([template, methods]) => {
  const path = template.replace('/api/v1', '').replace('{app}/{name}', '{room}');
  return Object.entries(methods).filter(([, operation]) => operation.responses).map(([method, { parameters = [], requestBody, responses, security }]) => {
    const query = parameters.filter((it) => it.in === 'query').map(({ name }) => `${name}?: string | number | boolean | null | undefined`);
    const fields = [
      ...[...path.matchAll(/\{(\w+)\}/g)].map(([, name]) => `${name}: string | number`),
      ...(query.length > 0 ? [`query?: { ${query.join('; ')} }`] : []),
      ...(requestBody ? [`body${requestBody.required ? '' : '?'}: ${typeOf(requestBody.content)}`] : []),
    ];
    const results = Object.entries(responses).filter(([status]) => status.startsWith('2'));
    const result = results.map(([, { content }]) => (content === undefined ? 'undefined' : content['application/json'] ? typeOf(content) : 'Blob'));
    return { name: `'${method.toUpperCase()} ${path}'`, scope: security[0].bearer[0], type: `{ request: { ${fields.join('; ')} }; response: ${[...new Set(result)].join(' | ')} }` };
  });
});
await writeFile(join(import.meta.dirname, 'src/console/operations.ts'), `// Generated from docs/openapi.json by api-types.mjs. Do not edit.
import type * as Schema from './openapi';

export interface Operations {
${operations.map(({ name, type }) => `  ${name}: ${type};`).join('\n')}
}

export const SCOPES: Readonly<Record<keyof Operations, string>> = {
${operations.map(({ name, scope }) => `  ${name}: '${scope}',`).join('\n')}
};
`);
