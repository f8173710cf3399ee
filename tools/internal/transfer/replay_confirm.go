package transfer

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// unknownQueues stands for the queues of a message in a dry run that cannot tell them.
const unknownQueues = "?"

// forecast counts the messages that each queue will receive from a replay.
type forecast struct {
	delivery *delivery
	log      *logSource  // has no topology unless it is the source
	routes   *routeAsker // may be nil
	named    bool        // the URL names the virtual host
	remote   bool        // the source is a remote log

	messages   map[string]int    // by the receiver's description
	duplicates map[string]uint64 // messages that a queue may drop, by its name
	missing    map[string]bool   // descriptions of the exchanges and queues that the data folder no longer has
	basis      string            // a note on where the routes come from
}

func newForecast(r *replay) *forecast {
	return &forecast{
		delivery: r.delivery, log: &r.log, routes: r.routes, named: namesHost(r.delivery.url), remote: r.remote != nil,
		messages: map[string]int{}, duplicates: map[string]uint64{}, missing: map[string]bool{},
	}
}

// add counts a message. It returns the queues that routing will find, or the original ones if it is not routed or they are unknown.
func (f *forecast) add(m *archive.Message) []string {
	if f.delivery.config.LeavesOut(m) {
		return nil
	}
	queues, exchange, known := f.route(m)
	switch {
	case !known:
		f.messages["the queues behind exchange "+display.Name(exchange)]++
	case len(queues) == 0:
		f.messages["no queue"]++
	}
	for _, name := range queues {
		f.messages["queue "+display.Name(name)]++
	}
	route := f.delivery.config.Route
	switch {
	case f.routes != nil && !known:
		return []string{unknownQueues}
	case f.routes != nil:
		return queues
	case !known || route.Queue != "":
		return m.Queues
	}
	if route == (republish.Route{}) {
		f.checkQueues(m, queues)
	}
	return queues
}

// host finds the message's destination in the data folder.
func (f *forecast) host(m *archive.Message) (id uint32, ok bool) {
	name := m.VHost
	if f.named {
		name = f.delivery.config.Address.VHost
	}
	id, ok = f.log.former.CurrentID(name)
	return id, ok && f.log.current.Router(id) != nil
}

// checkQueues notes the queues of a repeated publish that are missing, or may drop it as a duplicate.
func (f *forecast) checkQueues(m *archive.Message, queues []string) {
	header, err := amqp.ParseHeader(m.Header)
	if err != nil {
		return
	}
	host, inFolder := f.host(m)
	for _, name := range queues {
		mayDrop := history.HasDeduplicationHeaders(&header)
		if inFolder {
			q, exists := f.log.current.Router(host).Queue(name)
			if !exists {
				f.missing["queue "+display.Name(name)] = true
				continue
			}
			mayDrop = f.log.current.MayDeduplicate(q, m.Exchange, &header)
		}
		if mayDrop && m.Flags&segment.FlagMoved == 0 {
			f.duplicates[name]++
		}
	}
}

// warnings says which messages may not arrive. unchecked says that the destination has not been asked for its exchanges and queues.
func (f *forecast) warnings(unchecked bool) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(f.duplicates)) {
		lines = append(lines, fmt.Sprintf("queue %s may drop %s as already received; --to-queues bypasses deduplication",
			display.Name(name), units.Count(f.duplicates[name], "message")))
	}
	if missing := slices.Sorted(maps.Keys(f.missing)); unchecked && len(missing) > 0 {
		if len(missing) > display.MaxQueues {
			missing = append(missing[:display.MaxQueues], "…")
		}
		lines = append(lines, "the data folder no longer has "+strings.Join(missing, ", ")+"; add --to-url to check the destination")
	}
	if f.routes != nil {
		if n := f.messages["no queue"]; n > 0 {
			lines = append(lines, units.Count(n, "message")+" would reach no queue")
		}
		lines = append(lines, f.routes.warnings()...)
	}
	return lines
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
	case r.Queues, asPublished && exchange == "" && len(m.Queues) > 0 && f.routes == nil:
		return m.Queues, "", true
	case exchange == "":
		return []string{key}, "", true
	case f.routes != nil:
		queues, known = f.routes.queues(config.Address.VHost, exchange, key, m)
		return queues, exchange, known
	}
	if host, ok := f.host(m); ok {
		if _, exists := f.log.current.Router(host).Exchange(exchange); !exists {
			f.missing["exchange "+display.Name(exchange)] = true
		}
		way, err := f.log.current.RouteMessage(host, amqp.MakeKeys(exchange, key), m.Header, m.Body, flags)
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
	from := f.delivery.archive
	if original := f.remote && !f.log.held || from != nil && from.head.Content != archive.Held; !asPublished || !original {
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
	fmt.Fprintf(&text, "Replay into virtual host %s of %s:\n", display.Name(f.delivery.config.Address.VHost), terminal.Safe(f.delivery.target()))
	for _, receiver := range slices.Sorted(maps.Keys(f.messages)) {
		fmt.Fprintf(&text, "  %s to %s\n", units.Count(f.messages[receiver], "message"), receiver)
	}
	for _, warning := range f.warnings(false) {
		fmt.Fprintf(&text, "Note: %s.\n", warning)
	}
	text.WriteString(f.basis)
	if len(f.messages) > 1 {
		text.WriteString("Use --to-queue to reach only one queue.\n")
	}
	return command.Confirm(c.Context(), c, text.String()+"A replay cannot be undone. Send the messages?", errors.New("nothing was sent"))
}
