package logscan

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/selection"
)

// Names holds the names in a log or an archive, including those of deleted objects. Selecting any other name is an error.
type Names struct {
	hosts     map[string]bool
	queues    hostsByName
	exchanges hostsByName
}

// hostsByName maps a name to the virtual hosts that have it.
type hostsByName map[string]map[string]bool

// NewNames returns an empty set of names.
func NewNames() *Names {
	return &Names{hosts: map[string]bool{}, queues: hostsByName{}, exchanges: hostsByName{}}
}

func (p hostsByName) add(name, host string) {
	if p[name] == nil {
		p[name] = map[string]bool{}
	}
	p[name][host] = true
}

// addTopology adds the names in a topology.
func (k *Names) addTopology(t *history.Topology) {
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

// AddMessage adds the names in a message. It does nothing if k is nil.
func (k *Names) AddMessage(m *archive.Message) {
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

// UnknownNames is the error for a selection with names that are not known. Its text is about the first.
type UnknownNames []api.UnknownName

func (u UnknownNames) Error() string { return u[0].Text }

// Check returns [UnknownNames] unless all names of a selection are known.
func (k *Names) Check(s *logquery.Selection) error {
	var unknown UnknownNames
	note := func(filter, name string, err error) {
		if err != nil {
			unknown = append(unknown, api.UnknownName{Filter: filter, Name: name, Text: err.Error()})
		}
	}
	for _, host := range s.VHosts {
		if !k.hosts[host] {
			note("vhost", host, errUnknownName(fmt.Sprintf("no virtual host %q", host), host, slices.Collect(maps.Keys(k.hosts))))
		}
	}
	for _, name := range s.Queues {
		note("queue", name, k.queues.check("queue", name, s.VHosts, k.exchanges))
	}
	for _, name := range s.Exchange {
		if name != "" { // the default exchange is always there
			note("exchange", name, k.exchanges.check("exchange", name, s.VHosts, k.queues))
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	return unknown
}

// check looks for a name in the given virtual hosts, or in all if there are none. others holds the names of the other kind.
func (p hostsByName) check(what, name string, hosts []string, others hostsByName) error {
	have := p[name]
	if len(have) == 0 {
		text := fmt.Sprintf("no %s %q", what, name)
		if other := map[string]string{"queue": "exchange", "exchange": "queue"}[what]; len(others[name]) > 0 {
			return errUnknownName(fmt.Sprintf("%s, but --%s has that name", text, other), name, nil)
		}
		return errUnknownName(text, name, slices.Collect(maps.Keys(p)))
	}
	if len(hosts) == 0 || slices.ContainsFunc(hosts, func(host string) bool { return have[host] }) {
		return nil
	}
	return errUnknownName(fmt.Sprintf("no %s %q in virtual host %s; there is one in %s", what, name, display.Names(hosts), display.Names(slices.Sorted(maps.Keys(have)))), name, nil)
}

// errUnknownName returns an error that suggests similar names.
func errUnknownName(text, name string, names []string) error {
	return errors.New(text + command.Suggestion(name, names))
}

// CheckNames returns an error if the log has never had a name in the selection. It tries the newest topology, then each file's snapshot,
// and only then reads all records.
func (r *Reader) CheckNames(s *logquery.Selection) error {
	if len(s.VHosts)+len(s.Queues)+len(s.Exchange) == 0 {
		return nil
	}
	r.GoToEnd()
	r.Former = newFormerHosts(r.Topology, r.last, s.VHosts)
	return r.CheckNamesFromEnd(s)
}

// CheckNamesFromEnd is CheckNames after GoToEnd.
func (r *Reader) CheckNamesFromEnd(s *logquery.Selection) error {
	if r.Restricted() {
		return r.checkReadableNames(s)
	}
	faults := r.faults
	defer func() { r.faults = faults }() // as in GoToEnd
	k := NewNames()
	k.addTopology(r.Topology)
	if r.ColdEnd() != 0 { // a backup's log may end before it names the stream
		k.addTopology(r.cold.names)
	}
	if k.Check(s) == nil {
		return nil
	}
	files, first, place := r.Log.Files(), r.Log.First(), "the log"
	if r.job.Backup != nil { // a mistyped name must not fetch the whole bucket
		files, place = nil, "this range of the backup"
		if filter, err := selection.Compile(s, r.job.Now, r); err == nil {
			first = filter.Start(r.Log.Find)
		}
	}
	for _, file := range files {
		t, cursor := history.NewTopology(), r.Log.Cursor(file.Base)
		for cursor.Next() && cursor.Record().Kind() == segment.KindTopologySnapshot {
			_ = t.Apply(cursor.Record(), cursor.Time()) // the command's own read reports faults
		}
		cursor.Close()
		k.addTopology(t)
	}
	if k.Check(s) == nil {
		return nil
	}
	r.Begin(first)
	r.cursor.Sift(r.Log.Last(), newSieves(r, newExchanges)...)
	r.ShowProgress("finding names", first)
	defer r.HideProgress()
	for checked := first; r.Next(); {
		k.addRecord(r)
		if r.LSN()-checked >= CheckEvery*CheckEvery || r.job.Backup != nil && r.Record().Kind() == segment.KindTopologySnapshot {
			checked = r.LSN()
			k.addTopology(r.Topology)
			if k.Check(s) == nil {
				return nil
			}
		}
	}
	k.addTopology(r.Topology)
	if err := r.Interrupted(); err != nil {
		return err
	}
	if err := k.Check(s); err != nil {
		return fmt.Errorf("%s has %w", place, err)
	}
	return nil
}

// addRecord adds the current record's exchange or virtual host, which a topology forgets after a deletion.
func (k *Names) addRecord(reader *Reader) {
	r := reader.Record()
	host, _ := reader.VHostName(r.VHost())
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
