package tools

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// bindingsAsked is what 'millrace log bindings' is asked for.
type bindingsAsked struct {
	host, exchange, queue string
	key                   string
	hasKey                bool // an empty one is a key, too
	limit                 int
}

func bindingsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "bindings",
		Short: "list bindings, now or at an earlier time",
		Long: `List the bindings recorded in the log: the current ones, or with --at those of an earlier time or record.

With --key and --exchange, list only the bindings that route such a message, including exchange-to-exchange
bindings. --retain-bytes and --retain-time of millrace serve decide how far back --at can go.`,
		Example: `
  millrace log bindings --data /var/lib/millrace --at 1h
  millrace log bindings --data /var/lib/millrace --at 4711 --queue billing
  millrace log bindings --data /var/lib/millrace --at 'yesterday 15:04' --exchange orders --key order.created.eu`,
	}
	data, asJSON, a := dataFlag(c), jsonFlag(c), bindingsAsked{}
	f := c.Flags()
	at := f.String("at", "", "list the bindings as of this `time` (15:04, 10m, 2026-01-02T15:04:05.123Z) or record number (default: now)")
	f.StringVar(&a.host, "vhost", "", "only bindings in this virtual host")
	f.StringVar(&a.exchange, "exchange", "", "only bindings from this exchange")
	f.StringVar(&a.queue, "queue", "", "only bindings to this queue")
	f.StringVar(&a.key, "key", "", "only bindings that match this routing `key`; needs --exchange")
	f.IntVar(&a.limit, "limit", 0, "show at most this many bindings; 0 shows all")
	command.Values(c, "vhost", func() []string { return vhostNames(c) })
	command.Values(c, "exchange", func() []string { return exchangeNames(c) })
	command.Values(c, "queue", func() []string { return queueNames(c, a.host) })
	c.RunE = func(c *cobra.Command, _ []string) error {
		m, err := parseMoment(*at, time.Now())
		if err != nil {
			return err
		}
		if a.hasKey = f.Changed("key"); a.hasKey && !f.Changed("exchange") {
			return command.Usagef("--key needs --exchange")
		}
		return showBindings(c, *data, a, m, *asJSON)
	}
	return c
}

// bindingsState is the first line of 'millrace log bindings --json'; a line for each binding follows.
type bindingsState struct {
	Kind     string      `json:"kind"` // bindings
	LSN      segment.LSN `json:"lsn"`  // the last record that was reckoned with
	Time     render.Time `json:"time"`
	Bindings int         `json:"bindings"` // all, also those beyond --limit
	// Stated is a later record, if compaction has removed what changed before it: the bindings are as of that one.
	Stated segment.LSN `json:"stated_by,omitempty"`
}

// boundThen is a binding, with the fields that it has in a definitions file.
type boundThen struct {
	Kind            string          `json:"kind"` // binding
	VHost           string          `json:"vhost"`
	Source          string          `json:"source"`
	Type            string          `json:"source_type"`
	Destination     string          `json:"destination"`
	DestinationKind string          `json:"destination_type"`
	Key             string          `json:"routing_key"`
	Arguments       json.RawMessage `json:"arguments"`
}

func showBindings(c *cobra.Command, data string, a bindingsAsked, at moment, asJSON bool) error {
	p, err := openPast(c, data)
	if err != nil {
		return err
	}
	defer p.close()
	last, err := p.goTo(at)
	if err != nil {
		return err
	}
	found, err := a.find(p.topology, last)
	if err != nil {
		return err
	}
	state := bindingsState{Kind: "bindings", LSN: last.LSN, Time: render.Time{Time: last.Time.UTC()}, Bindings: len(found), Stated: p.stated}
	if a.limit > 0 && len(found) > a.limit {
		found = found[:a.limit]
	}
	if asJSON {
		err = cmp.Or(printJSON(c.OutOrStdout(), state), printJSON(c.OutOrStdout(), found...))
	} else {
		err = state.print(c.OutOrStdout(), found)
	}
	if err != nil {
		return unlessClosed(err)
	}
	return p.end()
}

// find returns the bindings that are asked for.
func (a *bindingsAsked) find(t *history.Topology, at history.Moment) (found []boundThen, err error) {
	known, hosts := false, 0
	for id, host := range t.VHosts() {
		if a.host != "" && a.host != host {
			continue
		}
		hosts++
		exchanges := t.Router(id)
		if a.exchange != "" || a.hasKey {
			if _, ok := exchanges.Exchange(a.exchange); !ok {
				continue
			}
		}
		known = true
		bindings := slices.Collect(exchanges.Bindings())
		if a.hasKey {
			if bindings, err = taken(t, id, a.exchange, a.key); err != nil {
				return nil, err
			}
		}
		for _, b := range bindings {
			if a.queue != "" && (b.DestinationKind != router.ToQueue || b.Destination != a.queue) || !a.hasKey && a.exchange != "" && b.Source != a.exchange {
				continue
			}
			x, _ := exchanges.Exchange(b.Source)
			found = append(found, boundThen{
				Kind: "binding", VHost: host, Source: b.Source, Type: x.Type, Destination: b.Destination, DestinationKind: b.DestinationKind.String(),
				Key: b.Key, Arguments: json.RawMessage(render.Text(amqp.Table(b.Arguments))),
			})
		}
	}
	as := fmt.Sprintf("existed as of record %d, %s", at.LSN, timeText(at.Time))
	switch {
	case hosts == 0:
		return nil, fmt.Errorf("no virtual host %q %s", a.host, as)
	case !known:
		return nil, fmt.Errorf("no exchange %q %s", a.exchange, as)
	}
	return found, nil
}

// taken are the bindings that a message without headers takes.
func taken(t *history.Topology, host uint32, exchange, key string) (all []router.Binding, err error) {
	header, err := amqp.ParseHeader(amqp.AppendHeader(nil, 0, &amqp.Properties{}))
	if err != nil {
		return nil, err
	}
	way, err := t.Route(host, []byte(exchange), []byte(key), &header)
	for i := range way.Steps {
		all = append(all, way.Steps[i].Matched...)
	}
	return all, err
}

// print prints the bindings for people.
func (s *bindingsState) print(out io.Writer, found []boundThen) error {
	t := terminal.Of(out)
	if err := showf(out, "%s after record %d, %s\n", counted(uint64(s.Bindings), "binding"), s.LSN, s.Time.Format(render.TimeFormat)); err != nil {
		return err
	}
	if s.Stated != 0 {
		if err := showf(out, "%s changes before record %d are no longer in the log; showing the bindings as of that record\n", t.Paint(terminal.Yellow, "Note:"), s.Stated); err != nil {
			return err
		}
	}
	if len(found) == 0 {
		return nil
	}
	w := new(strings.Builder)
	fmt.Fprintln(w, "vhost\texchange\ttype\tkey\tto")
	for _, b := range found {
		key := shownName(b.Key)
		if string(b.Arguments) != "{}" {
			key += " " + string(b.Arguments)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s %s\n", shownName(b.VHost), shownName(named(b.Source)), cmp.Or(b.Type, "–"), key, b.DestinationKind, shownName(b.Destination))
	}
	return printTable(out, w.String())
}
