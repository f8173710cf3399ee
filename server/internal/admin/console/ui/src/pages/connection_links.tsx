import { count } from '../format';
import { useLive } from '../live';
import { Chip, Empty, Panel } from '../parts/panel';
import { Rows } from '../parts/rows';
import { Name } from '../parts/text';
import { href } from '../route';
import type { IncomingLink, OutgoingLink, SessionLinks } from '../types';

/** maxLinks bounds the rows of each table, because a connection can have many thousands of links. */
const maxLinks = 500;

type InSession<T> = T & { session: number };

const idOf = ({ session, handle }: InSession<IncomingLink | OutgoingLink>) => `${session}.${handle}`;

const noteOf = (links: unknown[]) => (links.length > maxLinks ? `first ${maxLinks} of ${count(links.length)}` : links.length);

const linkColumns = [
  { title: 'Link name', wraps: true, cell: ({ link_name }: { link_name: string }) => <Name of={link_name} /> },
  { title: 'Session', num: true, cell: ({ session }: { session: number }) => session },
  { title: 'Handle', num: true, cell: ({ handle }: { handle: number }) => handle },
];

const creditColumn = { title: 'Credit', num: true, cell: ({ credit }: { credit: number }) => count(credit) };

/** Links lists the publishers and consumers of an AMQP 1.0 connection. */
export function Links({ from, vhost }: { from: string; vhost: string }) {
  const { body: sessions } = useLive<SessionLinks[]>(from);
  if (!sessions) return null;
  const incoming = sessions.flatMap((s) => s.incoming_links.map((link) => ({ ...link, session: s.channel_number })));
  const outgoing = sessions.flatMap((s) => s.outgoing_links.map((link) => ({ ...link, session: s.channel_number })));
  return (
    <>
      <Publishers of={incoming} />
      <Consumers of={outgoing} vhost={vhost} />
    </>
  );
}

function Publishers({ of }: { of: InSession<IncomingLink>[] }) {
  return (
    <Panel title="Publishing links" note={noteOf(of)}>
      {of.length === 0 ? (
        <Empty>No publishing links.</Empty>
      ) : (
        <Rows
          stacks
          of={of.slice(0, maxLinks)}
          id={idOf}
          columns={[
            ...linkColumns,
            {
              title: 'Target',
              wraps: true,
              cell: ({ target_address }) =>
                target_address ? <Name of={target_address} /> : <span class="hint">no address</span>,
            },
            { title: 'Sends', cell: ({ snd_settle_mode }) => snd_settle_mode },
            { title: 'Unconfirmed', num: true, cell: ({ unconfirmed_messages }) => count(unconfirmed_messages) },
            creditColumn,
          ]}
        />
      )}
    </Panel>
  );
}

const filterText = ({ filter }: OutgoingLink) =>
  filter.map(({ name, value }) => `${name}: ${typeof value === 'string' ? value : JSON.stringify(value)}`).join('; ');

function Consumers({ of, vhost }: { of: InSession<OutgoingLink>[]; vhost: string }) {
  return (
    <Panel title="Consuming links" note={noteOf(of)}>
      {of.length === 0 ? (
        <Empty>No consuming links.</Empty>
      ) : (
        <Rows
          stacks
          of={of.slice(0, maxLinks)}
          id={idOf}
          columns={[
            ...linkColumns,
            {
              title: 'Source',
              wraps: true,
              cell: (link) => (
                <span class="named">
                  <Name of={link.source_address ?? ''} />
                  {link.send_settled && <Chip>settled</Chip>}
                  {link.consumer_timeout && <Chip kind="warn">timed out</Chip>}
                </span>
              ),
            },
            {
              title: 'Queue',
              wraps: true,
              cell: ({ queue_name }) =>
                queue_name && (
                  <a class="name" href={href('queues', vhost, queue_name)}>
                    <Name of={queue_name} />
                  </a>
                ),
            },
            { title: 'Filter', wraps: true, cell: (link) => link.filter.length > 0 && <Name of={filterText(link)} mono /> },
            creditColumn,
          ]}
        />
      )}
    </Panel>
  );
}
