// The fields of the management API that the console reads.
import type { Decoded } from './decoding';

export interface Rate {
  rate: number;
}

export interface Stats {
  publish?: number;
  publish_details?: Rate;
  confirm_details?: Rate;
  deliver_get_details?: Rate;
  redeliver_details?: Rate;
  ack_details?: Rate;
  deliver_no_ack_details?: Rate;
  get_no_ack_details?: Rate;
}

export interface Totals {
  messages: number;
  messages_ready: number;
  messages_unacknowledged: number;
  messages_scheduled: number;
  messages_retrying: number;
  messages_parked: number;
}

export interface Overview {
  cluster_name: string;
  product_version: string;
  message_stats: Stats;
  queue_totals: Totals;
  object_totals: { connections: number; channels: number; queues: number; exchanges: number; consumers: number };
  listeners?: { protocol: string; ip_address: string; port: number; tls: boolean }[];
  millrace_cluster?: { leader: string; nodes: number; running: number; may_fail: number; groups?: number };
  millrace_backup?: Backup;
  millrace_history?: { messages_since: string; undo_since: string; audit_since: string };
}

/** Backup is the state of the continuous backup. An age is absent if there is no such record or base backup. */
export interface Backup {
  newest_record_age_seconds?: number;
  oldest_unsent_age_seconds?: number;
  newest_base_age_seconds?: number;
  problem?: string;
  unverified?: boolean;
  gap: boolean;
  stopped: boolean;
}

export type Role = 'leader' | 'follower' | 'learner' | 'joining';

/** ClusterStatus is one node's view of its cluster. */
export interface ClusterStatus {
  cluster: string; // empty on a single node, and before the node has joined
  node: string;
  role: Role;
  leader: string; // empty if the node knows none
  term: number;
  may_fail: number;
  waiting?: string;
  members: Member[];
  groups?: Group[]; // only if there are several
}

export interface Group {
  group: number;
  leader: string;
  may_fail: number;
  waiting?: string;
  members: Member[];
  vhosts: string[];
}

export interface Member {
  name: string;
  id: string;
  role: Role;
  up: boolean;
  caught_up: boolean;
  lag: number;
  unreachable?: string; // which node cannot connect to it, and why
  stalled?: string; // why it cannot commit, if it leads
  relay_fault?: string; // to which leader it cannot relay clients, and why
  receiving?: boolean;
  version: string;
  disk_free: number;
  disk_full?: boolean;
  differs?: string[];
}

export interface Finding {
  kind: string;
  urgent: boolean;
  text: string;
  advice: string;
  vhost?: string;
  queue?: string;
  dead_letters?: boolean; // the queue is filling with them
  exchange?: string; // where messages with routing_key were unroutable
  routing_key?: string;
}

export interface Node {
  name: string;
  os_pid: string;
  mem_used: number;
  mem_limit: number;
  mem_alarm: boolean;
  disk_free: number;
  disk_free_limit: number;
  disk_free_alarm: boolean;
  fd_used: number;
  fd_total: number;
  sockets_used: number;
  uptime: number;
  processors: number;
  db_dir: string;
  millrace_disk_full_in_seconds?: number;
}

/** Samples is the history of a queue, a virtual host or the broker. Times are ms since 1970, oldest first. */
export interface Samples {
  from: number;
  to: number;
  step: number;
  times: number[];
  ready: number[];
  unacked: number[];
  waiting: number[]; // scheduled, retrying and parked
  consumers: number[];
  in: number[]; // messages per second in the step that ends at that time
  out: number[];
  marks: Mark[];
  reconstructed: boolean;
}

export interface Mark {
  at: number;
  kind: 'purge' | 'consumers' | 'policy' | 'start';
  text: string;
}

export interface QueueDepth {
  vhost: string;
  name: string;
  ready: number;
  unacked: number;
  waiting: number;
}

/** Page is a part of a list, sorted and filtered by the broker. */
export interface Page<T> {
  items: T[];
  filtered_count: number;
  total_count: number;
}

export interface QueueRow extends Totals {
  name: string;
  vhost: string;
  type: string;
  state: string;
  consumers: number;
  durable: boolean;
  auto_delete: boolean;
  exclusive: boolean;
  arguments: Record<string, unknown>;
  policy?: string | null;
  operator_policy?: string | null;
  messages_details: Rate & { samples?: { sample: number; timestamp: number }[] }; // newest first
  message_stats?: Stats;
}

export interface Consumer {
  consumer_tag: string;
  queue: { vhost: string; name: string };
  channel_details: {
    name: string;
    connection_name: string;
    user_provided_name?: string;
    peer_host: string;
    peer_port: number;
    user: string;
  };
  prefetch_count: number;
  messages_unacknowledged: number;
  ack_required: boolean;
  activity_status: string;
}

export interface Queue extends QueueRow {
  shard?: number; // only in a sharded virtual host, like group
  group?: number;
  node: string;
  effective_policy_definition?: Record<string, unknown>;
  message_bytes: number;
  blocked_groups: number;
  messages_deduplicated?: number;
  consumer_details: Consumer[];
  millrace: {
    history_since?: string;
    oldest_message_age?: number;
    empty_in_seconds?: number;
    head_message_returns?: number;
    dead_letter_exchange?: string;
    dead_letter_routing_key?: string;
    parts?: StreamParts;
  };
}

/** StreamParts divides a stream with local-bytes into the messages that only the backup's target has, and those on the disks. */
export interface StreamParts {
  cold_messages: number;
  cold_bytes: number;
  local_messages: number;
  local_bytes: number;
  pending_bytes: number;
  first_offset: number;
  first_local_offset: number;
}

export type WaitState = 'scheduled' | 'retrying' | 'parked';

export interface WaitingMessage extends Message {
  record: number;
  state: WaitState;
  retries: number;
  due?: string;
  parked_at?: string;
}

export interface Exchange {
  name: string;
  vhost: string;
  type: string;
  durable: boolean;
  auto_delete: boolean;
  internal: boolean;
  arguments: Record<string, unknown>;
  policy: string | null;
  message_stats?: { publish_in_details?: Rate; publish_out_details?: Rate };
}

/** Destinations has the messages per second from an exchange to each queue. */
export interface Destinations {
  queues: Record<string, number>;
  unroutable: number;
}

export interface Binding {
  source: string;
  vhost: string;
  destination: string;
  destination_type: 'queue' | 'exchange';
  routing_key: string;
  arguments: Record<string, unknown>;
  properties_key: string;
  suspended?: boolean;
}

/** Route explains how a message is routed. */
export interface Route {
  routed: boolean;
  queues: string[];
  steps: {
    exchange: string;
    type: string;
    from: number;
    matched: Binding[];
    chance?: boolean;
    held?: boolean;
    remembered?: boolean;
    alternate?: string;
    missing?: boolean;
  }[];
}

export interface Message {
  payload: string;
  payload_encoding: 'string' | 'base64';
  payload_bytes: number;
  payload_decoded?: Decoded;
  exchange: string;
  routing_key: string;
  redelivered: boolean;
  properties: Record<string, unknown>;
}

export interface Connection {
  name: string;
  user_provided_name?: string;
  vhost: string;
  user: string;
  state: string;
  channels: number;
  peer_host: string;
  peer_port: number;
  ssl: boolean;
  protocol: string;
  connected_at: number;
  recv_oct_details: Rate;
  send_oct_details: Rate;
  client_properties?: Record<string, unknown>;
  container_id?: string;
  timeout: number;
}

/** SessionLinks is a session of AMQP 1.0. The client publishes on incoming links, and consumes on outgoing ones. */
export interface SessionLinks {
  channel_number: number;
  incoming_links: IncomingLink[];
  outgoing_links: OutgoingLink[];
}

interface Link {
  handle: number;
  link_name: string;
  credit: number;
}

export interface IncomingLink extends Link {
  target_address: string | null;
  snd_settle_mode: string;
  unconfirmed_messages: number;
}

export interface OutgoingLink extends Link {
  source_address: string | null;
  queue_name: string;
  send_settled: boolean;
  consumer_timeout: boolean;
  filter: { name: string; value: unknown }[];
}

export interface Channel {
  name: string;
  number: number;
  connection_details: { name: string; user_provided_name?: string; peer_host: string; peer_port: number };
  user: string;
  vhost: string;
  message_stats?: Stats;
  consumer_count: number;
  messages_unacknowledged: number;
  messages_unconfirmed: number;
  prefetch_count: number;
  confirm: boolean;
  transactional: boolean;
}

export interface Subscription {
  client_id: string;
  filter: string;
  qos: number;
}

export interface User {
  name: string;
  tags: string[];
}

export interface Permission {
  user: string;
  vhost: string;
  configure: string;
  write: string;
  read: string;
}

export interface Policy {
  vhost: string;
  name: string;
  pattern: string;
  'apply-to': string;
  priority: number;
  definition: Record<string, unknown>;
}

export interface VHost extends Totals {
  name: string;
  description: string;
  group?: number;
  shards?: number;
  message_stats: Stats;
}

export interface BridgeEnd {
  uri?: string; // without user and password; absent for this broker and virtual host
  queue?: string;
  exchange?: string;
  key?: string;
  address?: string;
}

/** Bridge is a shovel, a link of an upstream, or an upstream without links. */
export interface Bridge {
  vhost: string;
  name: string;
  kind: 'shovel' | 'upstream';
  id?: string;
  state: 'starting' | 'running' | 'stalled' | 'down' | 'paused' | 'unused';
  cause?: string;
  since?: string;
  from: BridgeEnd;
  to: BridgeEnd;
  forwarded_details?: { rate: number };
  backlog?: number;
}
