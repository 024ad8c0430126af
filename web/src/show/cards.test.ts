import { expect, test } from 'vitest';
import { cardsOf } from './cards';

const read = (value: unknown) => cardsOf(new Map([['title', 'Tea'], ['card.a', typeof value === 'string' ? value : JSON.stringify(value)]]));

test('a value that is no card is ignored', () => {
  for (const value of ['{', 'null', '7', [], { kind: 'poll' }, { kind: 'poll', title: {} }]) expect(read(value)).toEqual([]);
});

test('only HTTP(S) links are kept', () => {
  const urlOf = (url: unknown) => read({ kind: 'product', title: 'Tea', url, image: url }).map((card) => [card.url, card.image])[0];
  for (const url of ['javascript:alert(1)', ' https://a', 'data:text/html,x', '//a', 'https:///', 'java\nscript://http://a', 7]) {
    expect(urlOf(url)).toEqual([undefined, undefined]);
  }
  expect(urlOf('HTTPS://a.example/茶?b=1')).toEqual(Array(2).fill('HTTPS://a.example/茶?b=1'));
});

test('the key names the counter, and odd buttons are dropped', () => {
  const card = { id: 'other', kind: 'poll', title: 'Tea', price: 9, buttons: [null, { label: 1 }, { label: 'A', option: 'a' }] };
  expect(read(card)).toEqual([{ id: 'a', kind: 'poll', title: 'Tea', price: '9', buttons: [{ label: 'A', option: 'a' }] }]);
});
