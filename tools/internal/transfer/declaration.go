package transfer

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/republish"
)

// declarationOf returns a queue's arguments and bindings, so that it can be declared again. For a deleted queue they are as of the
// deletion.
func declarationOf(t *history.Topology, q *history.Queue) archive.Declaration {
	arguments := amqp.Table{}
	maps.Copy(arguments, q.Arguments)
	switch { // the type may have been the virtual host's default
	case q.Quorum:
		arguments["x-queue-type"] = "quorum"
	case q.Stream:
		arguments["x-queue-type"] = "stream"
	}
	d := archive.Declaration{VHost: q.Host, Queue: q.Name, Arguments: arguments.Raw()}
	bound, exchanges := q.Bound, t.Router(q.VHost)
	if q.Exists() && exchanges != nil {
		bound = slices.AppendSeq(bound, exchanges.BindingsTo(router.ToQueue, q.Name))
	}
	for _, b := range bound {
		made := archive.Binding{Exchange: b.Source, Key: b.Key, Arguments: amqp.Table(b.Arguments).Raw()}
		if exchanges != nil {
			x, _ := exchanges.Exchange(b.Source)
			made.ExchangeType = x.Type
		}
		d.Bindings = append(d.Bindings, made)
	}
	return d
}

// declaration finds the newest queue with a name in the messages' virtual host.
func (s *logSource) declaration(queue string) (archive.Declaration, bool) {
	if s.held || s.reader == nil {
		return findDeclaration(s.declared, queue)
	}
	for _, t := range []*history.Topology{s.reader.Topology, s.current} { // a message may be older than a queue that it was restored to
		if queues := t.Find(s.host, queue); len(queues) > 0 {
			return declarationOf(t, queues[len(queues)-1]), true
		}
	}
	return archive.Declaration{}, false
}

func (s *archiveSource) declaration(queue string) (archive.Declaration, bool) {
	return findDeclaration(s.head.Declared, queue)
}

func findDeclaration(all []archive.Declaration, queue string) (archive.Declaration, bool) {
	for _, d := range all {
		if d.Queue == queue {
			return d, true
		}
	}
	return archive.Declaration{}, false
}

func (s *archiveSource) unbound() []republish.Unbound { return nil } // an archive does not know the current bindings

// unbound compares the queues as of --at with those of the same names at the end of the log.
func (s *logSource) unbound() (missing []republish.Unbound) {
	if s.position == (logscan.Position{}) || len(s.declared) == 0 {
		return nil
	}
	t := s.job.LastTopology()
	if t == nil {
		return nil // the first read of the log has reported why
	}
	for _, then := range s.declared {
		queues := t.Find(then.VHost, then.Queue)
		if len(queues) == 0 || !queues[len(queues)-1].Exists() {
			continue
		}
		now := declarationOf(t, queues[len(queues)-1])
		for _, b := range then.Bindings {
			if !slices.ContainsFunc(now.Bindings, func(other archive.Binding) bool {
				return other.Exchange == b.Exchange && other.Key == b.Key && bytes.Equal(other.Arguments, b.Arguments)
			}) {
				missing = append(missing, republish.Unbound{Queue: then.Queue, Binding: b, Reason: "the queue exists, but no longer has this binding"})
			}
		}
	}
	return missing
}

// missingBinding is a binding that is missing, with the fields that it has in a definitions file.
type missingBinding struct {
	VHost       string `json:"vhost"`
	Source      string `json:"source"`
	Destination string `json:"destination"`
	Kind        string `json:"destination_type"`
	Key         string `json:"routing_key"`
	Arguments   any    `json:"arguments"`
	Reason      string `json:"reason,omitempty"`
}

func missingBindings(missing []republish.Unbound) (lines []missingBinding) {
	for _, b := range missing {
		arguments, _ := amqp.RawTable(b.Arguments).Decode() // they have been sent
		if arguments == nil {
			arguments = amqp.Table{}
		}
		lines = append(lines, missingBinding{Source: b.Exchange, Destination: b.Queue, Kind: "queue", Key: b.Key, Arguments: arguments, Reason: b.Reason})
	}
	return lines
}

// printMissingBindings lists missing bindings, and says how to create them.
func printMissingBindings(out io.Writer, missing []republish.Unbound, host string) error {
	for i, b := range missingBindings(missing) {
		b.VHost, b.Reason = host, ""
		fmt.Fprintf(out, "binding missing: queue %s was bound to exchange %s (%s) with key %s: %s\n", display.Name(b.Destination),
			display.Name(b.Source), missing[i].ExchangeType, display.Name(b.Key), missing[i].Reason)
		if i == 0 {
			fmt.Fprintln(out, "  Declare the exchange, then bind the queue from a client or add these bindings to a definitions file:")
		}
		var line, spaced bytes.Buffer
		if err := display.JSON(&line, b); err != nil {
			return err
		}
		if err := json.Indent(&spaced, line.Bytes(), "", ""); err != nil {
			return err
		}
		// Spaces let the line wrap and remain valid JSON.
		fmt.Fprintf(out, "    %s\n", bytes.ReplaceAll(bytes.TrimSpace(spaced.Bytes()), []byte("\n"), []byte(" ")))
	}
	return nil
}
