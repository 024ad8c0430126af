/** The frame of all views: the token, the cluster's health, navigation, and the view of the current address. */
import type { ComponentType } from 'preact';
import { useEffect, useRef } from 'preact/hooks';
import icon from '../brand/icon.svg';
import { count, rate } from '../page/figures';
import { store } from '../page/storage';
import { AccessView } from './access/access';
import { session, type Caller, type Node, type Problem } from './api';
import { ClusterView } from './cluster/cluster';
import { FiguresView } from './figures';
import { ModerationView } from './moderation/moderation';
import { RecordingList } from './recordings/list';
import { RecordingView } from './recordings/recording';
import { RoomList } from './rooms/list';
import { RoomView } from './rooms/room';
import { useRoute, type Route } from './route';
import { t, type Text } from './text';
import { Dialog } from './ui/dialog';
import { Trouble } from './ui/layout';
import { useApi } from './ui/query';
import { health } from './words';

/** Also how soon a token that has expired or was revoked is noticed. */
const CALLER_MS = 10_000;

type View = ComponentType<{ route: Route }>;

const VIEWS: Readonly<Record<string, { name: Text; list: View; detail?: View }>> = {
  rooms: { name: 'Rooms', list: RoomList, detail: RoomView },
  moderation: { name: 'Moderation', list: ModerationView },
  figures: { name: 'Figures', list: FiguresView },
  recordings: { name: 'Recordings', list: RecordingList, detail: RecordingView },
  access: { name: 'Access', list: AccessView },
  cluster: { name: 'Cluster', list: ClusterView },
};

export function App() {
  const route = useRoute();
  const { data: caller, error } = useApi('GET /caller', {}, CALLER_MS);
  const isRefused = error?.status === 401 || error?.status === 403;
  session.setScopes(isRefused ? [] : (caller?.scopes ?? []));
  const section = route.path[0] ?? 'rooms';
  const known = Object.hasOwn(VIEWS, section) ? VIEWS[section] : undefined;
  const View = route.path.length > 2 ? known?.detail : known?.list;
  const subject = route.path.length > 2 ? route.path.slice(1, 3).join('/') : known && t(known.name);
  const main = useRef<HTMLElement>(null);
  useEffect(() => {
    document.title = `${subject ?? t('Console')} · Tidewater`;
    // The link that led here is gone, and the focus with it.
    if (document.activeElement === document.body) main.current?.focus({ preventScroll: true });
    scrollTo(0, 0);
  }, [subject]);
  const isOpen = caller !== undefined && !isRefused;
  return (
    <>
      <header class="bar">
        <a class="brand" href="#rooms"><img src={icon} alt="" width="26" height="26" />Tidewater</a>
        {isOpen && (
          <nav aria-label={t('Views')}>
            {Object.entries(VIEWS).map(([path, { name }]) => <a key={path} href={`#${path}`} aria-current={path === section ? 'page' : undefined}>{t(name)}</a>)}
          </nav>
        )}
        <span class="spring" />
        {isOpen && <Health />}
        <Account caller={isOpen ? caller : undefined} />
      </header>
      <main class="page" ref={main} tabIndex={-1}>
        {isRefused && <SignIn error={error} />}
        {!isRefused && !isOpen && <><h1>{t('Console')}</h1>{error ? <Trouble error={error} /> : <p class="empty">{t('Loading…')}</p>}</>}
        {isOpen && (View ? <View key={route.path.slice(0, View === known?.list ? 1 : 3).join('/')} route={route} /> : <h1>{t('There is no such view.')}</h1>)}
      </main>
      <Dialog />
    </>
  );
}

function Health() {
  const { data: cluster, error } = useApi('GET /cluster', { query: { remembered: true } });
  if (cluster === undefined && error === undefined) return null;
  const { text, good } = cluster === undefined || error ? { text: t('State unknown'), good: false } : health(cluster);
  const sum = (figure: (node: Node) => number | null): number => cluster?.nodes.reduce((total, node) => total + (figure(node) ?? 0), 0) ?? 0;
  return (
    <>
      <a class="health" id="health" href="#cluster" data-good={good}>{text}</a>
      {cluster && !error && <span class="sums">{t('Rooms: {rooms} · Viewers: {viewers}', { rooms: count(cluster.rooms), viewers: count(sum((node) => node.viewers)) })} · {rate(sum((node) => node.egress_bps))}</span>}
    </>
  );
}

function Account({ caller }: { caller: Caller | undefined }) {
  const other = document.documentElement.lang === 'en' ? { code: 'zh', name: '中文' } : { code: 'en', name: 'English' };
  const switchLanguage = (): void => {
    store('language', other.code);
    store('language', other.code, 'sessionStorage');
    history.replaceState(null, '', location.pathname + location.hash);
    location.reload();
  };
  const signOut = (): void => {
    session.clearToken();
    location.reload();
  };
  return (
    <span class="actions">
      <button class="quiet small" lang={other.code} onClick={switchLanguage}>{other.name}</button>
      {caller && session.hasToken() && <button class="quiet small" title={`${caller.name}: ${caller.scopes.join(', ')}`} onClick={signOut}>{t('Change token')}</button>}
    </span>
  );
}

function SignIn({ error }: { error: Problem }) {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    session.setToken(String(new FormData(event.currentTarget as HTMLFormElement).get('token')).trim());
    location.reload();
  };
  return (
    <form class="sign-in" onSubmit={submit}>
      <h1>{t('Console')}</h1>
      <label>{t('API token')}<input name="token" type="password" autocomplete="off" pattern="[ -~]+" required /></label>
      <button>{t('Open')}</button>
      <p class="dim">{t('It needs the scope “read”, and is kept until this tab is closed.')}</p>
      {(session.hasToken() || error.code !== 'token_missing' || error.message.includes('none is configured')) && <Trouble error={error} />}
    </form>
  );
}
