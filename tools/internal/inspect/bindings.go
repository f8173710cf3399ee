package inspect

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// bindingsQuery holds the flags of 'millrace log bindings'.
type bindingsQuery struct {
	host, exchange, queue string
	key                   string
	hasKey                bool // an empty one is a key, too
}

// BindingsCommand is 'millrace log bindings'.
func BindingsCommand() *cobra.Command {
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
	logscan.SourceFlags(c)
	asks(c, logquery.Bindings)
	return c
}

// bindingsState is the first line of 'millrace log bindings --json'; a line for each binding follows.
type bindingsState struct {
	Kind     string      `json:"kind"` // bindings
	LSN      segment.LSN `json:"lsn"`  // the last record applied
	Time     render.Time `json:"time"`
	Bindings int         `json:"bindings"` // all, also those beyond --limit
	// LaterSnapshot is the record that supplies the bindings, if compaction has removed the changes before it.
	LaterSnapshot segment.LSN     `json:"stated_by,omitempty"`
	Gap           *api.HistoryGap `json:"history_gap,omitempty"`
}

// bindingLine is a binding, with the fields that it has in a definitions file.
type bindingLine struct {
	Kind            string          `json:"kind"` // binding
	VHost           string          `json:"vhost"`
	Source          string          `json:"source"`
	Type            string          `json:"source_type"`
	Destination     string          `json:"destination"`
	DestinationKind string          `json:"destination_type"`
	Key             string          `json:"routing_key"`
	Arguments       json.RawMessage `json:"arguments"`
	Suspended       bool            `json:"suspended,omitempty"`
}

func showBindings(j *logscan.Job) error {
	a := bindingsQuery{
		host: logquery.First(j.VHosts), exchange: logquery.First(j.Exchange), queue: logquery.First(j.Queues),
		key: logquery.First(j.Keys), hasKey: len(j.Keys) > 0,
	}
	if a.hasKey && len(j.Exchange) == 0 {
		return command.Usagef("--key needs --exchange")
	}
	at, err := logscan.ParsePosition(j.At, j.Now)
	if err != nil {
		return err
	}
	reader, err := logscan.Open(j)
	if err != nil {
		return err
	}
	defer reader.Close()
	last, err := reader.GoTo(at)
	if err != nil {
		return err
	}
	found, err := a.find(reader.Topology, last)
	if err != nil {
		return err
	}
	state := bindingsState{Kind: "bindings", LSN: last.LSN, Time: render.Time{Time: last.Time.UTC()}, Bindings: len(found), LaterSnapshot: reader.LaterSnapshot}
	if state.LaterSnapshot != 0 {
		state.Gap = reader.Gap(nil, new(logquery.Selection))
	}
	if j.Top > 0 && len(found) > j.Top {
		found = found[:j.Top]
	}
	if j.Output.JSON {
		err = cmp.Or(display.JSON(j.Out, state), display.JSON(j.Out, found...))
	} else {
		err = state.print(j.Out, found)
	}
	if err != nil {
		return display.IgnoreClosedPipe(err)
	}
	return reader.End()
}

// find returns the bindings that match the query.
func (a *bindingsQuery) find(t *history.Topology, at history.Moment) (found []bindingLine, err error) {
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
			if bindings, err = matchingBindings(t, id, a.exchange, a.key); err != nil {
				return nil, err
			}
		}
		for _, b := range bindings {
			if a.queue != "" && (b.DestinationKind != router.ToQueue || b.Destination != a.queue) || !a.hasKey && a.exchange != "" && b.Source != a.exchange {
				continue
			}
			x, _ := exchanges.Exchange(b.Source)
			found = append(found, bindingLine{
				Kind: "binding", VHost: host, Source: b.Source, Type: x.Type, Destination: b.Destination, DestinationKind: b.DestinationKind.String(),
				Key: b.Key, Arguments: json.RawMessage(render.Text(amqp.Table(b.Arguments))), Suspended: b.Suspended,
			})
		}
	}
	as := fmt.Sprintf("existed as of record %d, %s", at.LSN, display.Time(at.Time))
	switch {
	case hosts == 0:
		return nil, fmt.Errorf("no virtual host %q %s", a.host, as)
	case !known:
		return nil, fmt.Errorf("no exchange %q %s", a.exchange, as)
	}
	return found, nil
}

// matchingBindings returns the bindings that match a message without headers.
func matchingBindings(t *history.Topology, host uint32, exchange, key string) (all []router.Binding, err error) {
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
func (s *bindingsState) print(out io.Writer, found []bindingLine) error {
	t := terminal.Of(out)
	if err := display.Printf(out, "%s after record %d, %s\n", units.Count(s.Bindings, "binding"), s.LSN, s.Time.Format(render.TimeFormat)); err != nil {
		return err
	}
	if s.LaterSnapshot != 0 {
		if err := display.Printf(out, "%s changes before record %d are no longer in the log; showing the bindings as of that record\n", t.Paint(terminal.Yellow, "Note:"), s.LaterSnapshot); err != nil {
			return err
		}
	}
	if len(found) == 0 {
		return nil
	}
	w := new(strings.Builder)
	fmt.Fprintln(w, "vhost\texchange\ttype\tkey\tto")
	for _, b := range found {
		key := display.Name(b.Key)
		if string(b.Arguments) != "{}" {
			key += " " + string(b.Arguments)
		}
		if b.Suspended {
			key += " (suspended)"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s %s\n", display.Name(b.VHost), display.Name(display.Exchange(b.Source)), cmp.Or(b.Type, "–"), key, b.DestinationKind, display.Name(b.Destination))
	}
	return display.Table(out, w.String())
}
