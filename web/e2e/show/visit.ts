/** What the tests of the console and of a show do on every page: answer a dialog, and inspect a view. */
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import type { AxeResults } from 'axe-core';
import type { Locator, Page } from 'playwright-core';

/** Must appear as it is written, wherever a user may enter text. */
export const MARKUP = '<img src=x onerror=alert(1)>';

/** What {@link inspect} has found wrong. */
export const findings: string[] = [];

const DESKTOP = { width: 1280, height: 800 };
const PHONE = { width: 390, height: 844 };
const axe = await readFile(new URL(import.meta.resolve('axe-core/axe.min.js')), 'utf8');

/** Presses `button`, fills the dialog's fields by their labels, and confirms. A dialog with a result stays open. */
export async function answer(page: Page, button: string | Locator, fields: Readonly<Record<string, string | boolean>> = {}): Promise<Locator> {
  await (typeof button === 'string' ? page.getByRole('button', { name: button }).first() : button).click();
  const dialog = page.getByRole('dialog');
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(label).first();
    if (typeof value === 'boolean') await field.setChecked(value);
    else if (await field.evaluate((element) => element instanceof HTMLSelectElement)) await field.selectOption({ label: value });
    else await field.fill(value);
  }
  await dialog.getByRole('button').last().press('Enter');
  return dialog;
}

/** Like {@link answer}, and waits until the action has succeeded. */
export async function perform(...input: Parameters<typeof answer>): Promise<void> {
  const dialog = await answer(...input);
  await dialog.waitFor({ state: 'hidden' }).catch(async () => assert.fail(`the dialog stays open: ${await dialog.innerText()}`));
}

export const copied = (within: Page | Locator, label: string): Promise<string> => within.getByRole('group', { name: label, exact: true }).locator('code').innerText();

export const see = (within: Page | Locator, text: string | RegExp): Promise<void> => within.getByText(text).filter({ visible: true }).first().waitFor();

/**
 * Checks the view at the sizes of a desktop and of a phone: it fits the width, shows markup as text, and axe has no
 * serious finding. With `SCREENSHOTS` set to a folder, it saves both.
 */
export async function inspect(page: Page, name: string): Promise<void> {
  await page.locator('p[aria-busy=true]').first().waitFor({ state: 'detached' });
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe);
  for (const [device, size] of Object.entries({ phone: PHONE, desktop: DESKTOP })) {
    await page.setViewportSize(size);
    if (process.env['SCREENSHOTS']) await page.screenshot({ path: `${process.env['SCREENSHOTS']}/${name}-${device}.png`, fullPage: true });
    const faults = await page.evaluate(async () => {
      const { axe: engine } = window as unknown as { axe: { run(options: object): Promise<AxeResults> } };
      const { violations } = await engine.run({ resultTypes: ['violations'], iframes: false });
      return [
        ...violations.filter(({ impact }) => impact === 'serious' || impact === 'critical').map(({ id, nodes }) => `${id}: ${nodes.map((node) => node.html).join(' ')}`),
        ...(document.documentElement.scrollWidth > innerWidth ? ['it is wider than the screen'] : []),
        ...(document.querySelector('img[src=x]') === null ? [] : ['it shows markup as HTML']),
      ];
    });
    findings.push(...faults.map((fault) => `${name} on a ${device}: ${fault}`));
  }
}

export async function signIn(page: Page, admin: string, token: string): Promise<void> {
  if (!page.url().startsWith(admin)) await page.goto(`${admin}/console`);
  await page.getByLabel('API token').fill(token);
  await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')]);
}

/** Follows links of the console's navigation by their names. */
export async function open(page: Page, ...names: string[]): Promise<void> {
  for (const [depth, name] of names.entries()) {
    await page.getByRole('navigation', { name: depth === 0 ? 'Views' : 'Sections' }).getByRole('link', { name, exact: true }).click();
  }
}

export const tab = (page: Page, name: string): Promise<void> => page.getByRole('navigation', { name: 'Sections' }).getByRole('link', { name, exact: true }).click();
