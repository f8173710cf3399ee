package modeltest

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// view is a part of the state that the API shows. Model and broker each describe it as a set of facts, one per line.
type view struct {
	name string
	want func(*model.Broker, *facts)
	got  func(*run, *facts)
}

var views = []view{
	{"MQTT", wantMQTT, gotMQTT},
	{"definitions", wantDefinitions, gotDefinitions},
	{"queues", wantQueues, gotQueues},
	{"charts", wantCharts, gotCharts},
	{"transactions", wantBranches, gotBranches},
}

// views returns the views that the run compares.
func (r *run) views() []view {
	if r.groups != nil {
		return append(slices.Clip(views), view{"placement", wantPlacement, gotPlacement})
	}
	return views
}

type facts []string

func (f *facts) add(parts ...any) { *f = append(*f, strings.TrimSpace(fmt.Sprintln(parts...))) }

func collect[T any](from T, describe func(T, *facts)) []string {
	var f facts
	describe(from, &f)
	slices.Sort(f)
	return slices.Compact(f)
}

// check waits for the effects of the planned steps. To save time, it looks only at what the model says has changed, and at the queues'
// counts. checkAll finds other changes.
func (r *run) check() {
	if !r.unchecked {
		return
	}
	effects := r.pending
	r.pending, r.unchecked = model.Effects{}, false
	r.feedFollower()
	if len(r.log) >= r.copiedAt+historySteps/4 {
		r.copyLogs()
	}
	r.dropObsoleteClients()
	r.receiveAMQP(effects.Deliveries)
	r.receiveAMQP1(effects.Deliveries)
	r.receiveMQTT(effects.Deliveries)
	// A message stays visible in one queue until the next has it. So following the model's order leaves none on its way.
	for _, name := range effects.Touched {
		r.eventually(func() string { return r.compareMessages(r.m, name) })
	}
	if effects.DropsLetters {
		r.eventually(r.unreportedDrop)
	}
	delete(r.checked, "queues")
	for _, v := range r.views() {
		want := collect(r.m, v.want)
		if before, ok := r.checked[v.name]; !ok || !slices.Equal(before, want) {
			r.eventually(func() string { return difference(v.name, collect(r, v.got), want) })
			r.checked[v.name] = want
		}
	}
}

// checkAll compares everything that can be seen without changing it.
func (r *run) checkAll() {
	r.check()
	r.eventually(func() string { return r.compareAll(r.m) })
	r.compareDigests()
}

func (r *run) compareAll(m *model.Broker) string {
	for _, v := range r.views() {
		if text := difference(v.name, collect(r, v.got), collect(m, v.want)); text != "" {
			return text
		}
	}
	for _, h := range model.Sorted(m.Hosts) {
		for _, q := range model.Sorted(h.Queues) {
			if len(q.All()) == 0 {
				continue // its counts are right
			}
			if text := r.compareMessages(m, model.QueueName{Host: h.Name, Queue: q.Name}); text != "" {
				return text
			}
		}
	}
	return ""
}

// difference lists the lines that only one side has, or returns "" if both have the same lines in the same order.
func difference(what string, got, want []string) string {
	if slices.Equal(got, want) {
		return ""
	}
	text := ""
	list := func(side string, lines, other []string) {
		for _, line := range lines {
			if !slices.Contains(other, line) {
				text += fmt.Sprintf("\n  only the %s: %s", side, line)
			}
		}
	}
	list("broker", got, want)
	list("model", want, got)
	if text == "" {
		text = fmt.Sprintf("\n  the broker:\n    %s\n  the model:\n    %s", strings.Join(got, "\n    "), strings.Join(want, "\n    "))
	}
	return "difference in " + what + ":" + text
}

func wantQueues(m *model.Broker, f *facts) {
	for _, h := range m.Hosts {
		for _, q := range h.Queues {
			state, ready := "running", len(q.Ready())
			if q.Paused {
				state = "paused"
			}
			f.add(h.Name, q.Name, q.Type, state, "durable", q.Durable, "auto-delete", q.AutoDelete, "exclusive", q.Exclusive, q.Arguments,
				"policies", q.Policy(h.Policies), q.Policy(h.OperatorPolicies), "ready", ready, "unacked", len(q.Entries)-ready, "consumers", q.Consumers(),
				"waiting", len(q.WaitingFor(model.Scheduled)), len(q.WaitingFor(model.Retrying)), len(q.WaitingFor(model.Parked)))
		}
	}
}

func gotQueues(r *run, f *facts) {
	var queues []struct {
		VHost, Name, Type, State, Policy string
		OperatorPolicy                   string `json:"operator_policy"`
		Durable, Exclusive               bool
		AutoDelete                       bool `json:"auto_delete"`
		Arguments                        object
		Ready                            int `json:"messages_ready"`
		Unacked                          int `json:"messages_unacknowledged"`
		Scheduled                        int `json:"messages_scheduled"`
		Retrying                         int `json:"messages_retrying"`
		Parked                           int `json:"messages_parked"`
		Consumers                        int
	}
	r.call("GET", "queues?columns=vhost,name,type,state,policy,operator_policy,durable,exclusive,auto_delete,arguments,"+
		"messages_ready,messages_unacknowledged,messages_scheduled,messages_retrying,messages_parked,consumers", nil, &queues)
	for _, q := range queues {
		delete(q.Arguments, "x-queue-type")
		f.add(q.VHost, q.Name, q.Type, q.State, "durable", q.Durable, "auto-delete", q.AutoDelete, "exclusive", q.Exclusive, q.Arguments,
			"policies", q.Policy, q.OperatorPolicy, "ready", q.Ready, "unacked", q.Unacked, "consumers", q.Consumers,
			"waiting", q.Scheduled, q.Retrying, q.Parked)
	}
}

// The depth in a virtual host's chart is a running sum of changes, so it is wrong for ever if one is missed.
func wantCharts(m *model.Broker, f *facts) {
	for _, h := range m.Hosts {
		ready, all, consumers := 0, 0, 0
		for _, q := range h.Queues {
			ready, all, consumers = ready+len(q.Ready()), all+len(q.Entries), consumers+q.Consumers()
		}
		f.add(h.Name, "ready", ready, "unacked", all-ready, "consumers", consumers)
	}
}

func gotCharts(r *run, f *facts) {
	var hosts []struct{ Name string }
	r.call("GET", "vhosts?columns=name", nil, &hosts)
	for _, h := range hosts {
		var c struct{ Ready, Unacked, Consumers []int }
		r.call("GET", path("charts", h.Name)+"?age=1", nil, &c)
		now := len(c.Ready) - 1
		f.add(h.Name, "ready", c.Ready[now], "unacked", c.Unacked[now], "consumers", c.Consumers[now])
	}
}

func wantDefinitions(m *model.Broker, f *facts) {
	for name, u := range m.Users {
		f.add("user", name, u.Password, []string{u.Tag})
	}
	for _, h := range m.Hosts {
		f.add("vhost", h.Name, h.DefaultType, h.Ignores)
		for user, p := range h.Permissions {
			f.add("permission", h.Name, user, p)
		}
		for name, p := range h.Policies {
			f.add("policy", h.Name, name, p)
		}
		for name, p := range h.OperatorPolicies {
			f.add("operator_policy", h.Name, name, p)
		}
		for name, p := range h.Parameters {
			f.add(name.Component, h.Name, name.Name, p)
		}
		for name, x := range h.Exchanges {
			if !strings.HasPrefix(name, "amq.") {
				f.add("exchange", h.Name, name, x)
			}
		}
		for _, b := range h.Bindings {
			if b.ToExchange || !h.Queues[b.Destination].Exclusive { // DEF-03
				f.add("binding", h.Name, b)
			}
		}
	}
}

func gotDefinitions(r *run, f *facts) {
	type named struct{ VHost, Name string }
	var all struct {
		Users []struct {
			Name string
			Hash []byte `json:"password_hash"`
			Tags []string
		}
		VHosts []struct {
			Name        string
			DefaultType string   `json:"default_queue_type"`
			Metadata    struct { // a missing flag is true
				TransactionID any `json:"ignore_transaction_id"`
				Sequence      any `json:"ignore_sequence"`
			}
		}
		Permissions []struct {
			VHost, User string
			model.Permission
		}
		Policies []struct {
			named
			model.Policy
		}
		Parameters []struct {
			named
			Component string
			Value     json.RawMessage
			Owner     struct {
				Name    string
				Deleted bool
			}
		}
		Exchanges []struct {
			named
			model.Exchange
			Arguments map[string]string
		}
		Bindings []struct {
			VHost, Source, Destination string
			Kind                       string `json:"destination_type"`
			Key                        string `json:"routing_key"`
			Arguments                  object
		}
	}
	r.call("GET", "definitions", nil, &all)
	for _, u := range all.Users {
		f.add("user", u.Name, passwordOf(u.Hash), u.Tags)
	}
	for _, h := range all.VHosts {
		f.add("vhost", h.Name, h.DefaultType, model.IgnoredHeaders{TransactionID: h.Metadata.TransactionID != false, Sequence: h.Metadata.Sequence != false})
	}
	for _, p := range all.Permissions {
		f.add("permission", p.VHost, p.User, p.Permission)
	}
	for _, p := range all.Policies {
		f.add("policy", p.VHost, p.Name, p.Policy)
	}
	for _, p := range all.Parameters {
		if _, ofBridge := parameterValues[p.Component]; ofBridge {
			f.add(p.Component, p.VHost, p.Name, model.Parameter{Value: string(p.Value), Owner: p.Owner.Name, OwnerDeleted: p.Owner.Deleted})
			continue
		}
		var policy model.Policy
		decoder := json.NewDecoder(bytes.NewReader(p.Value))
		decoder.UseNumber()
		r.must(decoder.Decode(&policy))
		f.add(p.Component, p.VHost, p.Name, policy)
	}
	for _, x := range all.Exchanges {
		x.Alternate = x.Arguments["alternate-exchange"]
		f.add("exchange", x.VHost, x.Name, x.Exchange)
	}
	for _, b := range all.Bindings {
		color, _ := b.Arguments["color"].(string)
		selector, _ := b.Arguments["x-selector"].(string)
		delete(b.Arguments, "color")
		delete(b.Arguments, "x-selector")
		f.add("binding", b.VHost, model.Binding{
			Source: b.Source, Destination: b.Destination, ToExchange: b.Kind == "exchange", Key: b.Key, Color: color,
			Selector: selector, Marker: strings.Join(slices.Sorted(maps.Keys(b.Arguments)), " "),
		})
	}
}

// passwordOf finds the password that has a salted hash (AUTH-07).
func passwordOf(hash []byte) string {
	const salt = 4
	for _, password := range append([]string{model.Admin}, passwords...) {
		if sum := sha256.Sum256(append(slices.Clone(hash[:salt]), password...)); bytes.Equal(sum[:], hash[salt:]) {
			return password
		}
	}
	return "unknown"
}

// browsed is a message as the API shows it.
type browsed struct {
	Exchange, Payload string
	Key               string `json:"routing_key"`
	Record            int64
	Properties        struct {
		Mode     int `json:"delivery_mode"`
		Priority int
		Headers  headers
	}
}

func (b *browsed) message() *model.Message {
	return received(b.Exchange, b.Key, b.Payload, b.Properties.Mode, b.Properties.Priority, b.Properties.Headers)
}

// headers are those that the model knows.
type headers struct {
	Color  string
	Group  string `json:"x-group-id"`
	CC     []string
	Deaths []model.Death `json:"x-death"`
}

func (r *run) browse(name model.QueueName, q *model.Queue) (messages []browsed, refusal string) {
	refusal = r.request("POST", path("queues", name.Host, name.Queue, "get"), object{"count": 1000, "encoding": "auto", "ackmode": "browse"}, &messages)
	if q.HasDue() { // see [model.Queue.All]
		slices.SortFunc(messages, func(a, b browsed) int { return cmp.Compare(a.Record, b.Record) })
	}
	return messages, refusal
}

// compareMessages compares the messages of a queue, unacked and waiting ones included. Of an exclusive queue the API shows only counts.
func (r *run) compareMessages(m *model.Broker, name model.QueueName) string {
	h := m.Hosts[name.Host]
	if h == nil || h.Queues[name.Queue] == nil || h.Queues[name.Queue].Exclusive {
		return ""
	}
	q := h.Queues[name.Queue]
	messages, refusal := r.browse(name, q)
	if refusal != "" {
		return refusal
	}
	var got, want []string
	for _, b := range messages {
		got = append(got, describe(b.message()))
	}
	for _, e := range q.Visible() {
		want = append(want, describe(e.Message))
	}
	if mayBeCold(q) {
		local := q.Entries[min(r.coldMessages(name.Host, name.Queue), len(q.Entries)):]
		want = want[len(want)-len(slices.DeleteFunc(slices.Clone(local), isErased)):]
	}
	return cmp.Or(difference(fmt.Sprintf("the messages of %s %s", name.Host, name.Queue), got, want), r.compareWaiting(name, q))
}

func received(exchange, key, body string, mode, priority int, h headers) *model.Message {
	return &model.Message{
		Exchange: exchange, Key: key, Body: body, Persistent: mode == 2, Priority: priority, Color: h.Color, CC: strings.Join(h.CC, " "), Deaths: h.Deaths,
		Group: h.Group,
	}
}

// headersOf decodes a table of AMQP as the API's answers are decoded.
func (r *run) headersOf(table object) (h headers) {
	encoded, err := json.Marshal(table)
	r.must(err)
	r.must(json.Unmarshal(encoded, &h))
	return h
}

// describe prints all that a consumer of AMQP sees of a message.
func describe(m *model.Message) string {
	text := fmt.Sprintf("%s to %q %q", label(m.Body), m.Exchange, m.Key)
	add := func(present bool, parts ...any) {
		if present {
			text += fmt.Sprint(parts...)
		}
	}
	add(m.CC != "", " CC ", m.CC)
	add(!m.Persistent, " transient")
	add(m.Priority != 0, " priority ", m.Priority)
	add(m.Color != "", " ", m.Color)
	add(m.Group != "", " of ", m.Group)
	add(len(m.Deaths) > 0, " died ", m.Deaths)
	return text
}

// body returns a new body with a marker. Some are long, so that segments fill up and compaction sees mixed sizes.
func (r *run) body() string {
	if r.messages++; r.messages%3 == 0 {
		return fmt.Sprintf(`{"order":{"id":%d,"even":%t,"by":%q}}`, r.messages, r.messages%2 == 0, r.marker())
	}
	return fmt.Sprintf("m%d %s%s", r.messages, r.marker(), strings.Repeat(".", pick(r, 0, 0, 0, 10, 100, 300, 1500)))
}

// label shortens a body without losing anything.
func label(body string) string {
	name := strings.TrimRight(body, ".")
	if name == body {
		return body
	}
	return fmt.Sprintf("%s+%d", name, len(body)-len(name))
}
