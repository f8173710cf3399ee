package recording

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/history"
)

const (
	queueType         = "x-queue-type"
	alternateExchange = "alternate-exchange"
	// maxObserved limits the bindings that are inferred, since routing keys may never repeat.
	maxObserved = 2000
)

// keptArguments are the queue arguments that mean the same to Millrace and RabbitMQ, and drop no message.
var keptArguments = []string{
	"x-max-priority", "x-single-active-consumer", "x-dead-letter-exchange", "x-dead-letter-routing-key", "x-stream-max-segment-size-bytes",
}

// topology works out the queues, exchanges, bindings and routes of a Recording. Queues have their recorded names here.
type topology struct {
	recording *Recording

	// The recorded topology and routes.
	logs     []*history.Topology
	declared []archive.Declaration
	seen     map[[2]string]bool // exchanges and keys
	observed []router.Binding   // would route the first message with each of them
	active   map[string]int     // the indexes of the queues that get messages
	routes   map[string]uint16  // by their encoded queues

	// The topology that the run declares.
	router   *router.Router[string]
	queues   map[string]amqp.Table // with their arguments
	bound    map[string]bool       // the exchanges whose bindings the source has
	standIns int

	// For the notes.
	inferred, removed map[string]bool
	guessed           int // queues that the source does not describe

	// Reused for each message.
	numbers   []int
	key       []byte
	predicted []string
	message   message.Message
	inquiry   message.Inquiry
	scratch   router.Scratch[string]
}

func newTopology(r *Recording) topology {
	return topology{
		recording: r, seen: map[[2]string]bool{}, active: map[string]int{}, routes: map[string]uint16{}, router: router.New[string](),
		queues: map[string]amqp.Table{}, bound: map[string]bool{}, inferred: map[string]bool{}, removed: map[string]bool{},
	}
}

// observe notes where a message went, in case its exchange's bindings are unknown.
func (t *topology) observe(m *archive.Message) {
	keys := [2]string{m.Exchange, m.Key}
	if m.Exchange == "" || len(m.Queues) == 0 || len(t.observed) >= maxObserved || t.seen[keys] {
		return
	}
	t.seen[keys] = true
	for _, queue := range m.Queues {
		t.observed = append(t.observed, router.Binding{Source: m.Exchange, Destination: queue, Key: m.Key})
	}
}

// build fills the router, once all messages are known. It skips whatever the router refuses: the affected messages then get a stand-in.
func (t *topology) build(host string) {
	for _, x := range router.Predeclared() {
		if !x.Internal {
			_, _ = t.router.Declare(x)
		}
	}
	for _, log := range t.logs {
		t.addLog(log, host)
	}
	for _, d := range t.declared {
		if d.VHost == host {
			t.addDeclared(d)
		}
	}
	for name := range t.active {
		t.guessQueue(name)
	}
	for _, b := range t.observed {
		if !t.bound[b.Source] {
			t.inferred[b.Source] = true
			t.guessQueue(b.Destination)
			t.addExchange(router.Exchange{Name: b.Source, Type: router.Direct})
			t.bind(b)
		}
	}
}

// addLog adds a log's topology, and the deleted queues that got messages. Those stay unbound, or they would get all later messages too.
func (t *topology) addLog(log *history.Topology, host string) {
	for q := range log.Queues() {
		if _, active := t.active[q.Name]; q.Host != host || q.Keeps != "" || !active && !q.Exists() {
			continue
		}
		arguments := amqp.Table{}
		maps.Copy(arguments, q.Arguments)
		switch { // the type may have been the virtual host's default
		case q.Quorum:
			arguments[queueType] = "quorum"
		case q.Stream:
			arguments[queueType] = "stream"
		}
		t.addQueue(q.Name, arguments)
	}
	for id, name := range log.VHosts() {
		if name != host {
			continue
		}
		for x := range log.Router(id).Exchanges() {
			t.addExchange(x)
		}
		for b := range log.Router(id).Bindings() {
			t.bound[b.Source] = t.bind(b) || t.bound[b.Source]
		}
	}
}

func (t *topology) addDeclared(d archive.Declaration) {
	arguments, _ := amqp.RawTable(d.Arguments).Decode() // malformed arguments are left out
	t.addQueue(d.Queue, arguments)
	for _, b := range d.Bindings {
		arguments, _ := amqp.RawTable(b.Arguments).Decode()
		t.addExchange(router.Exchange{Name: b.Exchange, Type: b.ExchangeType})
		t.bound[b.Exchange] = t.bind(router.Binding{Source: b.Exchange, Destination: d.Queue, Key: b.Key, Arguments: arguments})
	}
}

func (t *topology) addQueue(name string, arguments amqp.Table) {
	kept := amqp.Table{queueType: "classic"}
	for key, value := range arguments {
		switch {
		case slices.Contains(keptArguments, key), key == queueType && (value == "quorum" || value == "stream"):
			kept[key] = value
		case key != queueType:
			t.removed[key] = true
		}
	}
	t.queues[name] = kept
	_ = t.router.AddQueue(playedName(name), name) // an older queue may have had the name
}

func (t *topology) guessQueue(name string) {
	if t.queues[name] == nil {
		t.guessed++
		t.addQueue(name, nil)
	}
}

// playedName replaces a queue name that clients may not declare.
func playedName(name string) string {
	if name != "" && len(name) <= math.MaxUint8 && !strings.HasPrefix(name, "amq.") && name == router.CleanName(name) {
		return name
	}
	return fmt.Sprintf("%squeue.%.8x", ownPrefix, sha256.Sum256([]byte(name)))
}

func (t *topology) addExchange(x router.Exchange) {
	if x.Name == "" || strings.HasPrefix(x.Name, "amq.") {
		return
	}
	played := router.Exchange{Name: x.Name, Type: x.RoutesAs(), Arguments: map[string]any{}}
	if !slices.Contains([]string{router.Direct, router.Fanout, router.Topic, router.Headers}, played.Type) {
		t.removed[x.Type] = true
		return
	}
	if x.Alternate != "" {
		played.Arguments[alternateExchange] = x.Alternate
	}
	for key, value := range x.Arguments {
		if key == alternateExchange {
			played.Arguments[key] = value
		} else {
			t.removed[key] = true
		}
	}
	if created, _ := t.router.Declare(played); created {
		t.recording.Exchanges = append(t.recording.Exchanges, played)
	}
}

// bind adds a binding without Millrace's filters, and reports whether the router has accepted it.
func (t *topology) bind(b router.Binding) bool {
	source, _ := t.router.Exchange(b.Source)
	b.Arguments = maps.Clone(b.Arguments)
	maps.DeleteFunc(b.Arguments, func(key string, _ any) bool {
		return source.Type != router.Headers || strings.HasPrefix(key, "x-") && key != "x-match"
	})
	if b.DestinationKind == router.ToQueue {
		b.Destination = playedName(b.Destination)
	}
	added, err := t.router.Bind(b)
	if added {
		t.recording.Bindings = append(t.recording.Bindings, b)
	}
	return err == nil
}

// finish lists the queues and binds the stand-ins, once all routes are known.
func (t *topology) finish() {
	r := t.recording
	r.Active, r.Queues = len(t.active), make([]Queue, len(t.active))
	for _, name := range slices.Sorted(maps.Keys(t.queues)) {
		q := Queue{playedName(name), t.queues[name]}
		if n, active := t.active[name]; active {
			r.Queues[n] = q
		} else {
			r.Queues = append(r.Queues, q)
		}
	}
	for _, route := range r.Routes {
		if route.standIn == "" {
			continue
		}
		for _, n := range route.Queues {
			r.Bindings = append(r.Bindings, router.Binding{Source: route.standIn, Destination: r.Queues[n].Name})
		}
	}
}
