package admin

import (
	"cmp"
	"net/url"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// seesVHost reports whether a list covers a virtual host: the one in the path, or else all that the user may see.
func (r *request) seesVHost(vhost string) bool {
	if only, ok := r.names["vhost"]; ok {
		return vhost == only
	}
	return r.maySee(vhost)
}

var queueColumns = columns[monitor.Queue]{
	"name":        func(_ *request, q *monitor.Queue) any { return q.Name },
	"vhost":       func(_ *request, q *monitor.Queue) any { return q.VHost },
	"type":        func(_ *request, q *monitor.Queue) any { return q.Type() },
	"durable":     func(_ *request, q *monitor.Queue) any { return q.Durable },
	"auto_delete": func(_ *request, q *monitor.Queue) any { return q.AutoDelete },
	"exclusive":   func(_ *request, q *monitor.Queue) any { return q.Exclusive || q.ExclusiveTo != nil },
	"arguments":   func(_ *request, q *monitor.Queue) any { return plainTable(queue.TypedArguments(&q.Declaration)) },
	"shard":       ofShard(func(v *access.VHost) int { return v.Shard }),
	"group":       ofShard(func(v *access.VHost) int { return v.Groups()[v.Shard] }),
	"node":        func(r *request, _ *monitor.Queue) any { return r.nodeName() },
	"state": func(_ *request, q *monitor.Queue) any {
		if q.Paused {
			return "paused"
		}
		return "running"
	},
	"policy":                          func(_ *request, q *monitor.Queue) any { return orNull(q.Policies().Policy) },
	"operator_policy":                 func(_ *request, q *monitor.Queue) any { return orNull(q.Policies().OperatorPolicy) },
	"effective_policy_definition":     func(_ *request, q *monitor.Queue) any { return plainTable(q.Policies().Definition) },
	"messages":                        func(_ *request, q *monitor.Queue) any { return q.Messages() },
	"messages_ready":                  func(_ *request, q *monitor.Queue) any { return q.Ready },
	"messages_unacknowledged":         func(_ *request, q *monitor.Queue) any { return q.Unsettled },
	"messages_delayed":                func(_ *request, q *monitor.Queue) any { return q.Waiting.Scheduled + q.Waiting.Retrying }, // as in RabbitMQ 4.3
	"messages_scheduled":              func(_ *request, q *monitor.Queue) any { return q.Waiting.Scheduled },
	"messages_retrying":               func(_ *request, q *monitor.Queue) any { return q.Waiting.Retrying },
	"messages_parked":                 func(_ *request, q *monitor.Queue) any { return q.Waiting.Parked },
	"blocked_groups":                  func(_ *request, q *monitor.Queue) any { return q.Waiting.BlockedGroups },
	"messages_details":                func(r *request, q *monitor.Queue) any { return r.lengthDetails(q, "messages", q.Growth()) },
	"messages_ready_details":          func(r *request, q *monitor.Queue) any { return r.lengthDetails(q, "messages_ready", q.Growth()) },
	"messages_unacknowledged_details": func(r *request, q *monitor.Queue) any { return r.lengthDetails(q, "messages_unacknowledged", 0) },
	"messages_ram":                    func(*request, *monitor.Queue) any { return 0 },
	"message_bytes":                   func(_ *request, q *monitor.Queue) any { return q.Bytes },
	"message_bytes_ready":             func(_ *request, q *monitor.Queue) any { return q.ReadyBytes },
	"message_bytes_unacknowledged":    func(_ *request, q *monitor.Queue) any { return q.Bytes - q.ReadyBytes - q.Waiting.Bytes },
	"message_bytes_ram":               func(*request, *monitor.Queue) any { return 0 },
	"messages_paged_out":              func(*request, *monitor.Queue) any { return 0 },
	"consumers":                       func(_ *request, q *monitor.Queue) any { return q.Consumers },
	"consumer_capacity":               func(_ *request, q *monitor.Queue) any { return q.Capacity() },
	"consumer_utilisation":            func(_ *request, q *monitor.Queue) any { return q.Capacity() },
	"messages_deduplicated":           func(_ *request, q *monitor.Queue) any { return q.Deduplicated },
	"memory":                          func(_ *request, q *monitor.Queue) any { return monitor.QueueMemory(q.Messages(), q.Parts) },
	"head_message_timestamp":          headTimestamp,
	"idle_since": func(_ *request, q *monitor.Queue) any {
		if q.Used == 0 || q.Consumers > 0 {
			return absent{}
		}
		return time.UnixMilli(q.Used).UTC().Format("2006-01-02T15:04:05.000+00:00")
	},
	"exclusive_consumer_tag":      func(_ *request, q *monitor.Queue) any { return tagOrNull(q.ExclusiveConsumer) },
	"single_active_consumer_tag":  func(_ *request, q *monitor.Queue) any { return tagOrNull(q.ActiveConsumer) },
	"delivery_limit":              deliveryLimit,
	"internal":                    func(*request, *monitor.Queue) any { return false },
	"messages_ready_ram":          func(*request, *monitor.Queue) any { return 0 },
	"messages_unacknowledged_ram": func(*request, *monitor.Queue) any { return 0 },
	"message_bytes_paged_out":     func(*request, *monitor.Queue) any { return 0 },
	"message_stats": func(r *request, q *monitor.Queue) any {
		if _, past := r.ranges[messageRates]; !past && q.Activity.Total == (queue.Counts{}) {
			return absent{}
		}
		o := object{}
		before := q.Activity.Total.Since(q.Activity.Lately)
		counted(o, "publish", q.Activity.Total.Published, before.Published, q.Activity.Span)
		addCounts(o, q.Activity.Total, before, q.Activity.Span)
		return r.overQueue(messageRates, q, o)
	},
	sortOnly + "out_rate": func(_ *request, q *monitor.Queue) any {
		n := &q.Activity.Lately
		return monitor.Rate(n.Acked+n.DeliveredSettled+n.GotSettled, 0, q.Activity.Span)
	},
	"backing_queue_status": func(*request, *monitor.Queue) any { return object{} },
	"garbage_collection":   func(*request, *monitor.Queue) any { return noGarbageCollection },
	"reductions":           func(*request, *monitor.Queue) any { return 0 },
	"leader":               func(r *request, q *monitor.Queue) any { return ofReplicated(q, r.nodeName()) },
	"members":              func(r *request, q *monitor.Queue) any { return ofReplicated(q, r.replicas().members) },
	"online":               func(r *request, q *monitor.Queue) any { return ofReplicated(q, r.replicas().online) },
	"owner_pid_details": func(r *request, q *monitor.Queue) any {
		c, ok := q.OwnedBy()
		if !ok {
			return absent{}
		}
		return r.connectionDetails(&c)
	},
}

// lengthDetails returns the details of a message count that changes by rate messages per second.
func (r *request) lengthDetails(q *monitor.Queue, name string, rate float64) object {
	details := object{"rate": rate}
	if _, ok := r.ranges[lengths]; ok {
		r.overQueue(lengths, q, object{name + "_details": details})
	}
	return details
}

// noGarbageCollection has the fields that rabbitmqadmin requires. They describe an Erlang process. Nothing may change it.
var noGarbageCollection = object{"fullsweep_after": 0, "max_heap_size": 0, "min_bin_vheap_size": 0, "min_heap_size": 0, "minor_gcs": 0}

// queueColumns returns the columns that disable_stats and enable_queue_totals leave.
func (r *request) queueColumns() columns[monitor.Queue] {
	basic := []string{
		"name", "vhost", "type", "durable", "auto_delete", "exclusive", "internal", "arguments", "node", "state", "policy", "operator_policy",
		"effective_policy_definition", "delivery_limit", "leader", "members", "online", "owner_pid_details", "shard", "group",
	}
	if isTrue(r.URL.Query(), "enable_queue_totals") {
		basic = append(basic, "messages", "messages_ready", "messages_unacknowledged")
	}
	return queueColumns.unlessStatsDisabled(r, basic...)
}

func tagOrNull(c *queue.Consumer) any {
	if c == nil {
		return nil
	}
	return plain(c.Tag)
}

func deliveryLimit(_ *request, q *monitor.Queue) any {
	switch {
	case q.DeliveryLimit >= 0:
		return q.DeliveryLimit
	case q.Quorum:
		return "unlimited"
	}
	return absent{}
}

func headTimestamp(r *request, q *monitor.Queue) any {
	if seconds, ok := r.api.Monitor.Timestamp(q.Oldest); ok && !q.Parts.BeginsCold() {
		return seconds
	}
	return nil
}

func orNull(text string) any {
	if text == "" {
		return nil
	}
	return text
}

func ofReplicated(q *monitor.Queue, v any) any { return orAbsent(v, q.Quorum || q.Stream) }

func listQueues(r *request) (any, error) {
	all := r.api.Monitor.QueueRefs(r.seesVHost)
	if user, ok := r.names["user"]; ok {
		all = slices.DeleteFunc(all, func(q monitor.QueueRef) bool { return q.User() != user })
	}
	if by := r.URL.Query().Get("sort"); by == "" || queueRefColumns[by] != nil {
		return queueRefs(all), nil
	}
	return listing[monitor.Queue]{r.api.Monitor.Snapshots(all), r.queueColumns(), func(q *monitor.Queue) string { return q.Name }}, nil
}

// queueRefs is a list of queues whose order needs no counts. So only the selected ones are read, and a page hardly takes the state lock.
type queueRefs []monitor.QueueRef

var queueRefColumns = columns[monitor.QueueRef]{
	"name":  func(_ *request, q *monitor.QueueRef) any { return q.Name() },
	"vhost": func(_ *request, q *monitor.QueueRef) any { return q.VHost() },
}

// selectFor implements selection.
func (all queueRefs) selectFor(r *request) (list, error) {
	return selectAs(r, listing[monitor.QueueRef]{all, queueRefColumns, (*monitor.QueueRef).Name}, r.queueColumns(), r.api.Monitor.Snapshots)
}

func (r *request) queue() (monitor.Queue, error) {
	q, ok := r.api.Monitor.Queue(r.names["vhost"], r.names["queue"])
	if !ok {
		return q, notFound
	}
	return q, nil
}

func showQueue(r *request) (any, error) {
	q, err := r.queue()
	if err != nil {
		return nil, err
	}
	o := r.queueColumns().object(r, &q, nil)
	if r.statsDisabled() {
		return o, nil
	}
	consumers, deliveries := []object{}, []object{}
	for _, c := range r.api.Monitor.ConsumersOf(&q) {
		consumers = append(consumers, consumerColumns.object(r, &c, nil))
	}
	o["consumer_details"], o["deliveries"], o["incoming"] = consumers, deliveries, []object{}
	head := r.api.Monitor.Head(&q)
	left, drains := q.EmptyIn()
	own := api.QueueDetails{
		Growth: q.Growth(), Removed: q.Removed(), HeadReturns: int(head.Returns), NamedConsumers: q.NamedConsumers(), Parts: q.StreamParts(),
		OldestAge: optional(time.Since(head.Oldest).Seconds(), !head.Oldest.IsZero()), EmptyIn: optional(left.Seconds(), drains),
		HistorySince: timeText(r.api.Monitor.HistorySince(&q).UnixMilli()),
	}
	if to, key, ok := q.DeadLetters(); ok {
		own.DeadLetterExchange, own.DeadLetterKey = &to, &key
	}
	for _, f := range r.api.Monitor.HeaderFindings(&q) {
		own.Warnings = append(own.Warnings, api.Warning{Kind: f.Kind, Text: f.Text, Advice: f.Advice})
	}
	o["millrace"] = objectOf(own)
	return o, nil
}

// caller acts for the user in the path's virtual host. It cannot own exclusive queues, which would be deleted when the request ends.
func (r *request) caller() (*topology.Caller, error) {
	h, err := r.host()
	if err != nil {
		return nil, err
	}
	return &topology.Caller{Host: r.api.Broker.In(h), Permits: r.permits(h.Name), Owner: nobody{}, Peer: r.client.Peer, Plan: r.planNumber}, nil
}

// queueCaller returns the caller for the path's virtual host, if the path's queue exists.
func (r *request) queueCaller() (*topology.Caller, error) {
	if _, err := r.queue(); err != nil {
		return nil, err
	}
	return r.caller()
}

func (r *request) permits(vhost string) *access.Cache {
	who := r.user.In(vhost)
	if r.local {
		return access.NewUnlimited(r.api.Broker.Control(), who)
	}
	return access.NewCache(r.api.Broker.Control(), who)
}

// nobody owns no queue.
type nobody struct{}

func (nobody) Own(*queue.Queue) {}

func declareQueue(r *request) (any, error) {
	if err := r.mayUse(access.Configure, access.Queue(r.names["queue"])); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	d := topology.QueueDeclaration{
		Name: r.names["queue"], Durable: b.flag("durable", true), AutoDelete: b.flag("auto_delete", false), Exclusive: b.flag("exclusive", false),
		Arguments: b.table("arguments"),
	}
	if d.Name == "" {
		return nil, badRequest("the queue name is empty")
	}
	if d.Exclusive {
		return nil, badRequest("exclusive queues cannot be declared over HTTP")
	}
	c, err := r.caller()
	if err != nil || b.fault != nil {
		return nil, cmp.Or(b.fault, err)
	}
	_, existed := r.api.Monitor.Queue(r.names["vhost"], d.Name)
	if existed && r.onlyCreates() {
		return nil, errSettingExists
	}
	_, err = c.DeclareQueue(d)
	return done{created: !existed}, err
}

func deleteQueue(r *request) (any, error) {
	c, err := r.queueCaller()
	if err != nil {
		return nil, err
	}
	query := r.URL.Query()
	_, err = c.DeleteQueue(r.names["queue"], isTrue(query, "if-unused"), isTrue(query, "if-empty"))
	return done{}, err
}

func isTrue(query url.Values, name string) bool { return query.Get(name) == "true" }

func purgeQueue(r *request) (any, error) {
	c, err := r.queueCaller()
	if err != nil {
		return nil, err
	}
	n, err := c.Purge(r.names["queue"])
	if r.URL.Query().Get("count") == "true" {
		return object{"purged": n}, err
	}
	return done{}, err
}

// queueAction accepts RabbitMQ 3's sync and cancel_sync. Queues are always in sync.
func queueAction(r *request) (any, error) {
	_, err := r.queue()
	return done{}, err
}
