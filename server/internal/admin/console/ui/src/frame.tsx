import type { VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { logOut, reason } from './api';
import { brief } from './format';
import { forget, useLive } from './live';
import { Logo } from './logo';
import { AuditPage } from './pages/audit';
import { Bridges } from './pages/bridges';
import { ChannelPage, Channels } from './pages/channels';
import { ConnectionPage } from './pages/connection';
import { Connections } from './pages/connections';
import { ExchangePage } from './pages/exchange';
import { Exchanges } from './pages/exchanges';
import { MQTTPage } from './pages/mqtt';
import { NodePage } from './pages/node';
import { OverviewPage } from './pages/overview';
import { Policies } from './pages/policies';
import { QueuePage } from './pages/queue';
import { QueueMessages } from './pages/queue_messages';
import { Queues } from './pages/queues';
import { SearchPage } from './pages/search';
import { Transactions } from './pages/transactions';
import { Users } from './pages/users';
import { Boundary } from './parts/boundary';
import { ClusterPanel } from './parts/cluster';
import { notify, stopAll } from './parts/notice';
import { Empty, Head } from './parts/panel';
import { OpenedPlan } from './parts/plan';
import { shortened, visible } from './parts/text';
import { go, href, type Route, useRoute } from './route';
import { mayAdminister, mayMonitor, maySeeBridges, maySetPolicies, type Scope, ScopeContext } from './scope';
import { Search } from './search';
import { applyTheme, next, type Theme } from './theme';
import type { Overview, VHost } from './types';

interface Place {
  name: string;
  title: string;
  page: (parts: string[]) => VNode;
  count?: (o: Overview) => number;
  may?: (scope: Scope) => boolean;
  apart?: boolean; // separated from the entry above
}

// A page that shows one of several things needs a key. Otherwise an open dialog would pass to the next one.
const places: Place[] = [
  { name: '', title: 'Overview', page: () => <OverviewPage /> },
  {
    name: 'queues',
    title: 'Queues',
    count: (o) => o.object_totals.queues,
    page: ([vhost, name, part]) => {
      const Page = part === 'messages' ? QueueMessages : QueuePage;
      return vhost && name ? <Page key={href(vhost, name)} vhost={vhost} name={name} /> : <Queues />;
    },
  },
  {
    name: 'exchanges',
    title: 'Exchanges',
    count: (o) => o.object_totals.exchanges,
    page: ([vhost, name]) => (vhost && name ? <ExchangePage key={href(vhost, name)} vhost={vhost} name={name} /> : <Exchanges />),
  },
  {
    name: 'connections',
    title: 'Connections',
    count: (o) => o.object_totals.connections,
    page: ([name]) => (name ? <ConnectionPage key={name} name={name} /> : <Connections />),
  },
  {
    name: 'channels',
    title: 'Channels',
    count: (o) => o.object_totals.channels,
    page: ([name]) => (name ? <ChannelPage key={name} name={name} /> : <Channels />),
  },
  { name: 'mqtt', title: 'MQTT', page: ([list]) => <MQTTPage list={list || 'sessions'} /> },
  { name: 'transactions', title: 'Transactions', page: () => <Transactions /> },
  { name: 'search', title: 'Search', page: () => <SearchPage /> },
  { name: 'audit', title: 'Audit trail', page: () => <AuditPage /> },
  { name: 'users', title: 'Users', may: mayAdminister, apart: true, page: () => <Users /> },
  { name: 'policies', title: 'Policies', may: maySetPolicies, page: () => <Policies /> },
  { name: 'bridges', title: 'Bridges', may: maySeeBridges, page: () => <Bridges /> },
  { name: 'nodes', title: 'Node', may: mayMonitor, page: () => <NodePage /> },
];

const vhostKey = 'millrace-vhost';

interface Props {
  user: string;
  tags: string[];
  fault: string;
  onLogOut: () => void;
}

/** Frame is the navigation and header around every page. */
export function Frame({ user, tags, fault, onLogOut }: Props) {
  const route = useRoute();
  const [chosen, choose] = useState(localStorage.getItem(vhostKey) ?? '');
  const { body: overview, missing } = useLive<Overview>('/api/overview');
  const hosts = useLive<VHost[]>('/api/vhosts?columns=name').body?.map((host) => host.name) ?? [];
  // The header never names another virtual host than the one whose queue or exchange is on the page.
  const [list = '', owner = '', object] = route.parts;
  const hostOfPage = ['queues', 'exchanges'].includes(list) && object && hosts.includes(owner) ? owner : '';
  const vhost = hosts.includes(chosen) ? hostOfPage || chosen : '';
  const scope: Scope = { user, tags, vhost, hosts, groups: overview?.millrace_cluster?.groups ?? 1 };
  const place = placeOf(route);
  const titleOf = (p: Place) => (p.name === 'nodes' && overview?.millrace_cluster ? 'Cluster' : p.title);
  const title = place ? titleOf(place) : '';
  useEffect(() => {
    document.title = [...route.parts.slice(1).reverse(), title, 'Millrace'].filter(Boolean).join(' · ');
  }, [route, title]);
  const leave = async () => {
    try {
      await stopAll();
      await logOut();
    } catch (failed) {
      return notify({ text: `Logout failed: ${reason(failed)}.`, bad: true });
    }
    forget();
    onLogOut();
  };
  return (
    <ScopeContext.Provider value={scope}>
      <button type="button" class="skip" onClick={() => document.getElementById('content')?.focus()}>
        Skip to content
      </button>
      <nav aria-label="Main">
        <a class="brand" href={href()}>
          <Logo /> <b>Millrace</b>
        </a>
        {places
          .filter(({ may }) => !may || may(scope))
          .map((p) => (
            <a
              key={p.name}
              href={p.name ? href(p.name) : '#/'}
              class={p.apart ? 'apart' : ''}
              aria-current={place === p ? 'page' : undefined}
            >
              {titleOf(p)} {p.count && overview && <span>{fault || missing ? '?' : brief(p.count(overview))}</span>}
            </a>
          ))}
      </nav>
      <div class="column">
        <header>
          <Search />
          {hosts.length > 1 && (
            <select
              class="pick"
              aria-label="Virtual host"
              value={vhost}
              onChange={(event) => {
                const { value } = event.currentTarget;
                localStorage.setItem(vhostKey, value);
                choose(value);
                if (value && hostOfPage && value !== hostOfPage) go(href(list));
              }}
            >
              <option value="">All virtual hosts</option>
              {hosts.map((name) => (
                <option key={name} value={name}>
                  {name === vhost ? shortened(name) : visible(name)}
                </option>
              ))}
            </select>
          )}
          <div class="state">
            <span class="live" role="status">
              <i class={fault || missing ? 'dot bad' : 'dot'} />
              {fault ? 'unavailable' : missing ? 'incomplete' : 'live'}
            </span>
            <ThemeButton />
            <span class="user wide">
              <bdi>{visible(user)}</bdi>
            </span>
            <button type="button" class="link" onClick={leave}>
              Log out
            </button>
          </div>
        </header>
        <main id="content" tabIndex={-1}>
          {fault && (
            <>
              <p class="fault" role="alert">
                <b>Outage: {fault[0]?.toLowerCase() + fault.slice(1)}.</b> The console keeps trying.
              </p>
              <Head title={title || 'Millrace'} />
              <p class="dim">
                The contents of this page are unknown until the broker answers. This does not mean that messages are lost.
              </p>
              {mayMonitor(scope) && (
                <Boundary>
                  <ClusterPanel />
                </Boundary>
              )}
            </>
          )}
          {!fault && missing && (
            <p class="fault" role="alert">
              <b>
                Outage: no answer from {missing.length > 1 ? 'groups' : 'group'} {missing.join(', ')}.
              </b>{' '}
              Lists are incomplete, and totals are unknown.
            </p>
          )}
          <div class={fault ? 'page outdated' : 'page'}>
            {!place && <Empty>Page not found.</Empty>}
            {place &&
              (place.may?.(scope) === false ? (
                <Empty>You do not have permission to view this page.</Empty>
              ) : (
                <Boundary key={place.name}>{place.page(route.parts.slice(1))}</Boundary>
              ))}
          </div>
        </main>
      </div>
      <OpenedPlan />
    </ScopeContext.Provider>
  );
}

/** placeOf also accepts #/log, to which released versions link. */
const placeOf = ({ parts }: Route) => places.find(({ name }) => name === (parts[0] === 'log' ? 'search' : (parts[0] ?? '')));

function ThemeButton() {
  const [theme, change] = useState<Theme>(() => applyTheme());
  return (
    <button
      type="button"
      class="link"
      onClick={() => change(applyTheme(next(theme)))}
      aria-label={`Theme: ${theme}`}
      title={`Theme: ${theme}`}
    >
      <svg viewBox="0 0 16 16" width="16" height="16" aria-hidden="true">
        <circle cx="8" cy="8" r="6" fill="none" stroke="currentColor" stroke-width="1.500" />
        {theme !== 'light' && (
          <path d={theme === 'dark' ? 'M8 2a6 6 0 0 1 0 12a6 6 0 0 1 0-12' : 'M8 2a6 6 0 0 1 0 12z'} fill="currentColor" />
        )}
      </svg>
    </button>
  );
}
