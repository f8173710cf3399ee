package tools

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
)

// known are the names that a log or an archive has, of what was deleted too: a selection by any other name finds nothing
// and is a mistake.
type known struct {
	hosts     map[string]bool
	queues    places
	exchanges places
}

// places are the virtual hosts that have a name.
type places map[string]map[string]bool

func newKnown() *known {
	return &known{hosts: map[string]bool{}, queues: places{}, exchanges: places{}}
}

func (p places) add(name, host string) {
	if p[name] == nil {
		p[name] = map[string]bool{}
	}
	p[name][host] = true
}

// learn adds what a topology knows.
func (k *known) learn(t *history.Topology) {
	for q := range t.Queues() {
		k.queues.add(q.String(), q.Host)
		k.hosts[q.Host] = true
	}
	for id, host := range t.VHosts() {
		k.hosts[host] = true
		for x := range t.Router(id).Exchanges() {
			k.exchanges.add(x.Name, host)
		}
	}
}

// add adds what a message names. There may be nothing to add to.
func (k *known) add(m *archive.Message) {
	if k == nil {
		return
	}
	if !k.exchanges[m.Exchange][m.VHost] {
		k.exchanges.add(m.Exchange, m.VHost)
		k.hosts[m.VHost] = true
	}
	for _, name := range m.Queues {
		if !k.queues[name][m.VHost] {
			k.queues.add(name, m.VHost)
		}
	}
}

// check returns an error for the first name of a selection that is not known.
func (k *known) check(s *selection.Selection) error {
	for _, host := range s.VHosts {
		if !k.hosts[host] {
			return unknown(fmt.Sprintf("no virtual host %q", host), host, slices.Collect(maps.Keys(k.hosts)))
		}
	}
	for _, name := range s.Queues {
		if err := k.queues.check("queue", name, s.VHosts, k.exchanges); err != nil {
			return err
		}
	}
	for _, name := range s.Exchange {
		if name == "" { // the default exchange is always there
			continue
		}
		if err := k.exchanges.check("exchange", name, s.VHosts, k.queues); err != nil {
			return err
		}
	}
	return nil
}

// check looks for a name in any of some virtual hosts, none for all. others are the names of the other kind.
func (p places) check(what, name string, hosts []string, others places) error {
	have := p[name]
	if len(have) == 0 {
		text := fmt.Sprintf("no %s %q", what, name)
		if other := map[string]string{"queue": "exchange", "exchange": "queue"}[what]; len(others[name]) > 0 {
			return unknown(fmt.Sprintf("%s, but --%s has that name", text, other), name, nil)
		}
		return unknown(text, name, slices.Collect(maps.Keys(p)))
	}
	if len(hosts) == 0 || slices.ContainsFunc(hosts, func(host string) bool { return have[host] }) {
		return nil
	}
	return unknown(fmt.Sprintf("no %s %q in virtual host %s; there is one in %s", what, name, shownNames(hosts), shownNames(slices.Sorted(maps.Keys(have)))), name, nil)
}

// unknown words the error for a name, with those that are like it.
func unknown(text, name string, names []string) error {
	return errors.New(text + command.Suggestion(name, names))
}

// checkNames looks whether the log has the names of a selection. Most are at its end; for others it is read from its
// beginning, first what its files begin with.
func (p *past) checkNames(s *selection.Selection) error {
	if len(s.VHosts)+len(s.Queues)+len(s.Exchange) == 0 {
		return nil
	}
	p.goToEnd()
	p.former = newFormerHosts(p.topology, p.last, s.VHosts)
	return p.checkNamesFromEnd(s)
}

// checkNamesFromEnd is checkNames after goToEnd.
func (p *past) checkNamesFromEnd(s *selection.Selection) error {
	faults := p.faults
	defer func() { p.faults = faults }() // as in goToEnd
	k := newKnown()
	k.learn(p.topology)
	if k.check(s) == nil {
		return nil
	}
	for _, file := range p.reader.Files() {
		t, cursor := history.NewTopology(), p.reader.Cursor(file.Base)
		for cursor.Next() && cursor.Record().Kind() == segment.KindTopologySnapshot {
			_ = t.Apply(cursor.Record(), cursor.Time()) // what cannot be read is told by who reads on
		}
		cursor.Close()
		k.learn(t)
	}
	if k.check(s) == nil {
		return nil
	}
	first := p.reader.First()
	p.begin(first)
	p.show("finding names", first)
	defer p.hideProgress()
	for n := 1; p.next(); n++ {
		k.hear(p)
		if n%(between*between) == 0 {
			if k.learn(p.topology); k.check(s) == nil {
				return nil
			}
		}
	}
	k.learn(p.topology)
	if err := p.interrupted(); err != nil {
		return err
	}
	if err := k.check(s); err != nil {
		return fmt.Errorf("the log has %w", err)
	}
	return nil
}

// hear adds what the present record names and a topology forgets: exchanges that were deleted.
func (k *known) hear(p *past) {
	r := p.record()
	host, _ := p.VHostName(r.VHost())
	switch r.Kind() {
	case segment.KindPublish:
		if publish, err := r.Publish(); err == nil {
			if exchange, _ := amqp.Keys(publish.Keys).Split(); !k.exchanges[string(exchange)][host] {
				k.exchanges.add(string(exchange), host)
				k.hosts[host] = true
			}
		}
	case segment.KindTopology:
		change, err := amqp.RawTable(r.Payload()).Decode()
		name, _ := change["name"].(string)
		if err == nil && change["op"] == schema.DeclareExchange {
			k.exchanges.add(name, host)
		} else if err == nil && change["op"] == schema.PutVHost && change["remote"] != true {
			k.hosts[name] = true
		}
	}
}
