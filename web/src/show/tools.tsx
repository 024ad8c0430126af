/** The host's forms for the title, a product and a poll. The studio and the console each supply a {@link Stage}. */
import './tools.css';
import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import { translator } from '../page/phrases';
import { cardsOf, isWebUrl, keyOf, type Card } from './cards';

export const POLL = 'host.poll';
const PRODUCT = 'host.product';
/** As long as the poll's counter lasts. */
export const CARD_TTL_S = 86_400;
const MAX_OPTIONS = 8;

const t = translator({
  'Title': '标题', 'Host’s name': '主播名称', 'Save': '保存', 'Saved': '已保存', 'Title and host': '标题和主播',
  'Product': '商品', 'Product name': '商品名称', 'Price': '价格', 'Link to buy': '购买链接', 'Picture URL': '图片网址',
  'Show product': '展示商品', 'Hide product': '撤下商品', 'On screen: {title}': '正在展示：{title}',
  'A link must begin with http:// or https://.': '链接必须以 http:// 或 https:// 开头。',
  'Poll': '投票', 'Question': '问题', 'Answers, one on each line': '选项（每行一个）', 'Start poll': '发起投票',
  'Enter 2 to {count} different answers.': '请输入 2 到 {count} 个不同的选项。',
  'End voting': '结束投票', 'Reopen voting': '重新开放投票', 'Remove poll': '移除投票',
  'Remove the poll and its votes?': '移除该投票及其全部票数？',
});

/** The room, as the host changes it. A failure rejects with a message for the host. */
export interface Stage {
  /** An empty value removes the key. */
  set(key: string, value: string, ttlS?: number): Promise<unknown>;
  poll(change: 'open' | 'close' | 'remove', options?: readonly string[]): Promise<unknown>;
}

interface Props {
  readonly stage: Stage;
  readonly keys: ReadonlyMap<string, string>;
  /** False for somebody who may not manage the poll's counter. */
  readonly hasPoll?: boolean;
  /** Of the poll, by option. */
  readonly votes: Readonly<Record<string, number>>;
}

type Read = (name: string) => string;

export function ShowTools({ stage, keys, hasPoll = true, votes }: Props) {
  const cards = cardsOf(keys);
  const [product, poll] = [PRODUCT, POLL].map((id) => cards.find((card) => card.id === id));
  const rename = async (read: Read): Promise<string> => {
    for (const key of ['title', 'host']) await stage.set(key, read(key));
    return t('Saved');
  };
  return (
    <div class="show-tools">
      <Form legend={t('Title and host')} submit={rename}>
        <Field name="title" label={t('Title')} value={keys.get('title')} />
        <Field name="host" label={t('Host’s name')} value={keys.get('host')} />
        <button>{t('Save')}</button>
      </Form>
      <ProductForm stage={stage} shown={product} />
      {hasPoll && (poll === undefined ? <NewPoll stage={stage} /> : <RunningPoll stage={stage} poll={poll} votes={votes} />)}
    </div>
  );
}

const show = (stage: Stage, card: Card): Promise<unknown> => stage.set(keyOf(card.id), JSON.stringify(card), CARD_TTL_S);

function ProductForm({ stage, shown }: { stage: Stage; shown: Card | undefined }) {
  const submit = async (read: Read): Promise<void> => {
    if (read('action') === 'hide') return void (await stage.set(keyOf(PRODUCT), ''));
    const [price, url, image] = [read('price'), read('url'), read('image')];
    if ([url, image].some((link) => link !== '' && !isWebUrl(link))) throw new Error(t('A link must begin with http:// or https://.'));
    await show(stage, { id: PRODUCT, kind: 'product', title: read('product'), buttons: [], ...(price && { price }), ...(url && { url }), ...(image && { image }) });
  };
  return (
    <Form legend={t('Product')} submit={submit}>
      <Field name="product" label={t('Product name')} value={shown?.title} isRequired />
      <Field name="price" label={t('Price')} value={shown?.price} />
      <Field name="url" label={t('Link to buy')} value={shown?.url} isUrl />
      <Field name="image" label={t('Picture URL')} value={shown?.image} isUrl />
      <button>{t('Show product')}</button>
      {shown && <button class="quiet" name="action" value="hide" formNoValidate>{t('Hide product')}</button>}
      {shown && <p>{t('On screen: {title}', { title: shown.title })}</p>}
    </Form>
  );
}

function NewPoll({ stage }: { stage: Stage }) {
  const submit = async (read: Read): Promise<void> => {
    const labels = [...new Set(read('answers').split('\n').map((line) => line.trim()).filter((line) => line !== ''))];
    if (labels.length < 2 || labels.length > MAX_OPTIONS) throw new Error(t('Enter 2 to {count} different answers.', { count: MAX_OPTIONS }));
    // Options of their own keep late votes for the last poll out of this one.
    const buttons = labels.map((label, at) => ({ label, option: `${Date.now().toString(36)}-${at}` }));
    await stage.poll('remove');
    await stage.poll('open', buttons.map(({ option }) => option));
    await show(stage, { id: POLL, kind: 'poll', title: read('question'), buttons });
  };
  return (
    <Form legend={t('Poll')} submit={submit}>
      <Field name="question" label={t('Question')} isRequired />
      <label>{t('Answers, one on each line')}<textarea name="answers" rows={4} maxLength={400} dir="auto" required /></label>
      <button>{t('Start poll')}</button>
    </Form>
  );
}

function RunningPoll({ stage, poll, votes }: Omit<Props, 'keys'> & { poll: Card }) {
  const submit = async (read: Read): Promise<void> => {
    if (read('action') === 'remove') {
      if (!confirm(t('Remove the poll and its votes?'))) return;
      await stage.set(keyOf(POLL), '');
      await stage.poll('remove');
    } else {
      await stage.poll(poll.closed ? 'open' : 'close', poll.buttons.flatMap(({ option }) => option ?? []));
      await show(stage, { ...poll, closed: !poll.closed });
    }
  };
  return (
    <Form legend={t('Poll')} submit={submit}>
      <p dir="auto"><b>{poll.title}</b></p>
      <dl>{poll.buttons.map(({ label, option = '' }) => <div key={option}><dt dir="auto">{label}</dt><dd>{votes[option] ?? 0}</dd></div>)}</dl>
      <button>{t(poll.closed ? 'Reopen voting' : 'End voting')}</button>
      <button class="quiet" name="action" value="remove">{t('Remove poll')}</button>
    </Form>
  );
}

/** `submit` may resolve with a confirmation. */
function Form({ legend, submit, children }: { legend: string; submit: (read: Read) => Promise<string | void>; children: ComponentChildren }) {
  const [status, setStatus] = useState({ text: '', isBusy: false, isError: false });
  const onSubmit = (event: SubmitEvent): void => {
    event.preventDefault();
    if (status.isBusy) return;
    const data = new FormData(event.currentTarget as HTMLFormElement);
    const { name = '', value = '' } = (event.submitter as HTMLButtonElement | null) ?? {};
    data.set(name, value);
    setStatus({ text: '', isBusy: true, isError: false });
    submit((field) => String(data.get(field) ?? '').trim()).then(
      (text) => setStatus({ text: text ?? '', isBusy: false, isError: false }),
      (error: Error) => setStatus({ text: error.message, isBusy: false, isError: true }),
    );
  };
  return (
    <form onSubmit={onSubmit} autocomplete="off" aria-label={legend} aria-busy={status.isBusy}>
      <h2>{legend}</h2>
      {children}
      <p role="status" class={status.isError ? 'show-error' : ''}>{status.text}</p>
    </form>
  );
}

/** A value from the room fills the field until the host types into it, and stays when the room has it no more. */
function Field({ name, label, value, isRequired = false, isUrl = false }: { name: string; label: string; value?: string | undefined; isRequired?: boolean; isUrl?: boolean }) {
  const [draft, setDraft] = useState({ text: value ?? '', of: value });
  if (value !== undefined && value !== draft.of) setDraft({ text: value, of: value });
  const onInput = (event: Event): void => setDraft({ text: (event.target as HTMLInputElement).value, of: value });
  return <label>{label}<input name={name} value={draft.text} onInput={onInput} required={isRequired} maxLength={isUrl ? 1000 : 100} inputMode={isUrl ? 'url' : 'text'} dir="auto" /></label>;
}
