package tools

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// interactive reports whether a person can be asked. A script that redirects any standard stream is never asked.
func interactive(c *cobra.Command) bool {
	in, ok := c.InOrStdin().(*os.File)
	return ok && terminal.Of(in).IsTerminal() && terminal.Of(c.OutOrStdout()).IsTerminal() && terminal.Of(c.ErrOrStderr()).IsTerminal()
}

// forecast counts the messages that each queue will receive from a replay.
type forecast struct {
	delivery *delivery
	topology *history.Topology // of the source's folder, as it is now; nil if the source is not a folder
	hosts    map[string]uint32 // in topology
	messages map[string]int    // by the receiver's description
	basis    string            // a note on where the routes come from
}

// loadTopology makes the forecast route by the current bindings of a data folder.
func (f *forecast) loadTopology(ctx context.Context, data string) error {
	p, err := openPast(ctx, data)
	if err != nil {
		return err
	}
	defer p.close()
	_, err = p.goTo(moment{})
	f.topology, f.hosts = p.topology, map[string]uint32{}
	for id, name := range p.topology.VHosts() {
		f.hosts[name] = id
	}
	return err
}

func (f *forecast) add(m *archive.Message) {
	if f.delivery.config.LeavesOut(m) {
		return
	}
	queues, exchange, known := f.route(m)
	switch {
	case !known:
		f.messages["the queues behind exchange "+shownName(exchange)]++
	case len(queues) == 0:
		f.messages["no queue"]++
	}
	for _, name := range queues {
		f.messages["queue "+shownName(name)]++
	}
}

// route returns the queues of a message, or its exchange if they are not known.
func (f *forecast) route(m *archive.Message) (queues []string, exchange string, known bool) {
	config := &f.delivery.config
	r, exchange, key, flags := &config.Route, m.Exchange, m.Key, m.Flags
	asPublished := r.Exchange == nil && r.Key == nil
	if r.Exchange != nil {
		exchange, flags = *r.Exchange, flags|segment.FlagMoved
	}
	if r.Key != nil {
		key, flags = *r.Key, flags|segment.FlagMoved
	}
	switch {
	case r.Queue != "":
		return []string{r.Queue}, "", true
	case r.Queues, asPublished && exchange == "" && len(m.Queues) > 0:
		return m.Queues, "", true
	case exchange == "":
		return []string{key}, "", true
	}
	if host, ok := f.hosts[config.Address.VHost]; ok {
		way, err := f.topology.RouteMessage(host, amqp.MakeKeys(exchange, key), m.Header, m.Body, flags)
		if err != nil || slices.ContainsFunc(way.Steps, func(s router.Step) bool { return s.Chance || s.Held }) {
			return nil, exchange, false
		}
		for _, q := range way.Queues {
			if q.Keeps == "" {
				queues = append(queues, q.Name)
			}
		}
		f.basis = "These are the current bindings in the data folder; another broker's may differ.\n"
		return queues, "", true
	}
	if !asPublished || f.delivery.archive == nil || f.delivery.archive.head.Content == archive.Held {
		return nil, exchange, false
	}
	f.basis = "These are the original routes; the destination's bindings may differ.\n"
	return m.Queues, "", true
}

// confirm shows the forecast, and returns an error unless the user agrees.
func (f *forecast) confirm(c *cobra.Command) error {
	if len(f.messages) == 0 {
		return nil
	}
	var text strings.Builder
	fmt.Fprintf(&text, "Replay into virtual host %s of %s:\n", shownName(f.delivery.config.Address.VHost), terminal.Safe(f.delivery.target()))
	for _, receiver := range slices.Sorted(maps.Keys(f.messages)) {
		fmt.Fprintf(&text, "  %s to %s\n", counted(uint64(f.messages[receiver]), "message"), receiver)
	}
	if text.WriteString(f.basis); len(f.messages) > 1 {
		text.WriteString("Use --to-queue to reach only one queue.\n")
	}
	fmt.Fprint(c.ErrOrStderr(), text.String(), "A replay cannot be undone. Send the messages? [y/N] ")
	answer, _ := bufio.NewReader(&patientReader{ctx: c.Context(), from: c.InOrStdin()}).ReadString('\n') // no answer means no
	if answer = strings.ToLower(strings.TrimSpace(answer)); answer == "y" || answer == "yes" || c.Context().Err() != nil {
		return c.Context().Err()
	}
	return errors.New("nothing was sent")
}
