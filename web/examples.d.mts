export interface Example {
  readonly folder: string;
  readonly entry: string;
  readonly file: string;
  readonly format: 'cjs' | 'es';
  readonly target: string;
}
export const MINI_PROGRAM: Example;
export const WEB_PAGE: Example;
export function bundle(example: Example, folder: string): Promise<void>;
