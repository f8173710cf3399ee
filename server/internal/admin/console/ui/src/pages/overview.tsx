import type { ComponentChildren } from 'preact';
import { path, send } from '../api';
import { age, brief, count, counted, dateTime, duration, perSecond, size } from '../format';
import { chartsOf, useHistory } from '../history';
import { useLive } from '../live';
import { useAnswer } from '../log';
import { openMoment, timeOfMoment, useMoment } from '../parts/as_of';
import { HistoryPanel } from '../parts/chart';
import { MayFail } from '../parts/cluster';
import { LogFiles } from '../parts/log_files';
import { Empty, Head, None, Panel } from '../parts/panel';
import { Rows } from '../parts/rows';
import { Spark } from '../parts/spark';
import { Name, visible } from '../parts/text';
import { waitingIn } from '../parts/waiting';
import { href, setQuery, tried } from '../route';
import { mayMonitor, mayReadLog, useScope } from '../scope';
import type { Backup, Finding, Node, Overview, QueueDepth, VHost } from '../types';

export function OverviewPage() {
  const scope = useScope();
  const { vhost } = scope;
  const history = useHistory(chartsOf(vhost));
  const moment = timeOfMoment(useMoment());
  const all = useLive<Overview>('/api/overview');
  const host = useLive<VHost>(vhost && `/api/vhosts${path(vhost)}`);
  const overview = all.body;
  const node = useLive<Node[]>(mayMonitor(scope) ? '/api/nodes' : '').body?.[0];
  const { body: findings, failure, missing } = useLive<Finding[]>('/api/attention'); // last in the stream, because the first check takes a second
  const source = vhost ? host : all;
  const stats = source.body?.message_stats;
  const totals = vhost ? host.body : overview?.queue_totals;
  const known = !source.missing && totals?.messages_ready !== undefined;
  const objects = vhost ? undefined : overview?.object_totals;
  const spark = (series: 'in' | 'out' | 'ready' | 'unacked', color: string) =>
    history.body &&
    !history.missing && <Spark times={history.body.times} values={history.body[series]} from={history.body.from} color={color} />;
  return (
    <>
      <Head title="Overview" chips={overview?.millrace_cluster && <MayFail nodes={overview.millrace_cluster.may_fail} />} />
      <div class="grid tiles">
        {known ? (
          <>
            <Tile label="Publish rate" value={perSecond(stats?.publish_details?.rate)} unit="/s" spark={spark('in', 'in')}>
              {brief(stats?.publish ?? 0)} since startup
            </Tile>
            <Tile label="Delivery rate" value={perSecond(stats?.deliver_get_details?.rate)} unit="/s" spark={spark('out', 'out')}>
              {objects && `to ${counted(objects.consumers, 'consumer')}`}
            </Tile>
            <Tile label="Ready" value={brief(totals.messages_ready)} spark={spark('ready', 'in')}>
              {objects && `in ${counted(objects.queues, 'queue')}`}
              {waitingIn(totals) > 0 && `; ${brief(waitingIn(totals))} more waiting`}
            </Tile>
            <Tile label="Unacked" value={brief(totals.messages_unacknowledged)} spark={spark('unacked', 'out')}>
              held by consumers
            </Tile>
          </>
        ) : (
          ['Publish rate', 'Delivery rate', 'Ready', 'Unacked'].map((label) => (
            <Tile key={label} label={label} value={source.body || source.failure ? 'unknown' : '…'} />
          ))
        )}
        {node && (
          <Tile label="Free disk space" value={size(node.disk_free)}>
            {node.millrace_disk_full_in_seconds
              ? `full in ${duration(node.millrace_disk_full_in_seconds)}`
              : `alarm below ${size(node.disk_free_limit)}`}
          </Tile>
        )}
        {overview?.millrace_history && (
          <Tile label="History kept" value={all.missing ? 'unknown' : age(overview.millrace_history.messages_since)}>
            {!all.missing &&
              `undo ${age(overview.millrace_history.undo_since)}, audit trail ${age(overview.millrace_history.audit_since)}`}
          </Tile>
        )}
        {overview?.millrace_backup && <BackupTile of={overview.millrace_backup} />}
      </div>
      <div class="grid two">
        <HistoryPanel
          history={history}
          subject="totals"
          moment={moment}
          pick={{ hint: 'Click the chart to see the queues at that time.', open: openMoment }}
        />
        <div class="grid">
          {moment !== undefined && <DeepestQueues at={moment} missing={source.missing} />}
          <Panel title="Needs attention" note={missing ? undefined : findings?.length}>
            {!findings && <Empty>{failure?.message ?? 'Checking…'}</Empty>}
            {findings?.length === 0 && <None missing={missing}>Nothing needs attention.</None>}
            <ul class="attention">
              {findings?.map((finding) => (
                <Attention key={`${finding.kind} ${finding.vhost} ${finding.queue} ${finding.text}`} of={finding} />
              ))}
            </ul>
          </Panel>
        </div>
      </div>
      {mayReadLog(scope) && <LogFiles />}
    </>
  );
}

interface TileProps {
  label: string;
  value: string;
  unit?: string;
  spark?: ComponentChildren;
  children?: ComponentChildren;
}

function Tile({ label, value, unit, spark, children }: TileProps) {
  return (
    <section class="panel tile" aria-label={label}>
      <div class="label">{label}</div>
      <div class="value">
        {value} {unit && <small>{unit}</small>}
      </div>
      <div class="sub">{children}</div>
      {spark}
    </section>
  );
}

function backupState(backup: Backup): string {
  if (backup.stopped) return 'stopped';
  if (backup.gap) return 'has a gap';
  if (backup.newest_base_age_seconds === undefined) return backup.problem ? 'failing' : 'no base backup yet';
  const unsent = backup.oldest_unsent_age_seconds;
  if (unsent !== undefined) return `${duration(unsent)} behind`;
  if (backup.problem) return 'failing';
  return backup.unverified ? 'not verified' : 'up to date';
}

function BackupTile({ of }: { of: Backup }) {
  const age = of.newest_record_age_seconds;
  return (
    <Tile label="Backup age" value={age === undefined ? 'none' : duration(age)}>
      {backupState(of)}
    </Tile>
  );
}

/** DeepestQueues lists the queues that held the most messages at a time, and links to each as of that time. */
function DeepestQueues({ at, missing }: { at: number; missing: number[] | undefined }) {
  const scope = useScope();
  const address = `${chartsOf(scope.vhost)}?at=${at}`;
  const { body, fault } = useAnswer(address, () => send<{ queues: QueueDepth[] }>('GET', address));
  const asOf = mayReadLog(scope) ? `?${new URLSearchParams({ at: new Date(at).toISOString() })}` : '';
  return (
    <Panel
      title={`Deepest queues at ${dateTime(at)}`}
      note={
        <button type="button" class="btn small" onClick={() => setQuery({ at: '' })}>
          Close
        </button>
      }
    >
      {fault && <p class="fault">{fault}</p>}
      {body?.queues.length === 0 && <None missing={missing}>All queues were empty.</None>}
      {!!body?.queues.length && (
        <Rows
          of={body.queues}
          id={({ vhost, name }) => path(vhost, name)}
          columns={[
            {
              title: 'Queue',
              wraps: true,
              cell: ({ vhost, name }) => (
                <a class="name" href={href('queues', vhost, name) + asOf}>
                  <Name of={name} />
                </a>
              ),
            },
            { title: 'Ready', num: true, cell: ({ ready }) => count(ready) },
            { title: 'Unacked', num: true, cell: ({ unacked }) => count(unacked) },
            { title: 'Waiting', num: true, wide: true, cell: ({ waiting }) => count(waiting) },
          ]}
        />
      )}
    </Panel>
  );
}

function Attention({ of }: { of: Finding }) {
  return (
    <li>
      <span class={of.urgent ? 'mark bad' : 'mark warn'} role="img" aria-label={of.urgent ? 'urgent' : 'warning'} />
      <div>
        {(of.queue ?? of.exchange) !== undefined && (
          <b>
            <Name of={of.queue ?? of.exchange ?? ''} empty="(default)" />
          </b>
        )}
        <p>{visible(of.text)}</p>
        <p class="dim">{of.advice}</p>
      </div>
      {of.queue && of.vhost && (
        <a href={href('queues', of.vhost, of.queue) + (of.dead_letters ? '/messages' : '')} aria-label={`Open ${of.queue}`}>
          Open
        </a>
      )}
      {of.kind.endsWith('-transactions') && (
        <a href={href('transactions')} aria-label="Open transactions">
          Open
        </a>
      )}
      {of.kind.startsWith('bridge-') && (
        <a href={href('bridges')} aria-label="Open bridges">
          Open
        </a>
      )}
      {of.exchange !== undefined && of.vhost && (
        <a href={tried(of.vhost, of.exchange, of.routing_key ?? '')} aria-label={`Test key ${of.routing_key}`}>
          Test key
        </a>
      )}
    </li>
  );
}
