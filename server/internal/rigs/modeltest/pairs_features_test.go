package modeltest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// feature is a setting of a queue, or a way to use one.
type feature string

const (
	replicated     feature = "quorum queue"
	streamed       feature = "stream"
	prioritized    feature = "priorities"
	expiring       feature = "TTL"
	limited        feature = "length limit"
	deadLettering  feature = "dead letters"
	deliveryLimit  feature = "delivery limit"
	retrying       feature = "retries"
	delayedRequeue feature = "delayed requeues"
	scheduling     feature = "scheduled messages"
	grouped        feature = "groups"
	lastValue      feature = "last value"
	uniqueIDs      feature = "deduplication by id or sequence"
	uniqueHeaders  feature = "deduplication by header"
	selecting      feature = "selectors"
	singleActive   feature = "single active consumer"
	timingOut      feature = "consumer timeout"
	afterSync      feature = "delivery after the sync"
	transactional  feature = "transactional messages"
	delayedRouting feature = "delayed exchange"
	overMQTT       feature = "MQTT session"
	shovelled      feature = "shovel"
	federated      feature = "federated queue"
	fedByExchange  feature = "bridge from an exchange"
	undoing        feature = "undo"
	seeking        feature = "seek"
	moving         feature = "move"
	chained        feature = "chain of dead-letter queues with limits"
	republishing   feature = "republishing"
)

var features = []feature{
	replicated, streamed, prioritized, expiring, limited, deadLettering, deliveryLimit, retrying, delayedRequeue, scheduling, grouped,
	lastValue, uniqueIDs, uniqueHeaders, selecting, singleActive, timingOut, afterSync, transactional, delayedRouting, overMQTT,
	shovelled, federated, fedByExchange, undoing, seeking, moving, chained, republishing,
}

// consumerTimeout is that of the queues that have one, and slowness is long enough for the broker to notice.
const consumerTimeout, slowness = 50 * time.Millisecond, 180 * time.Millisecond

// app is an application: a queue with some features, its publisher, its consumers and its operator. It has a run of its own for its
// connections and random choices, and shares the ledger.
type app struct {
	*run
	features  []feature
	id, queue string
	proxy     string // the address at which bridges reach the broker
	transient bool   // its messages and its exchange are, and a cluster must keep them all the same
	arguments amqp.Table
	policy    object
	bridges   []string
	awaits    []func() // each waits for the confirm of a publish
	open      []string // ids of undecided transactions
	sent      []string // all messages
	due       []string // those that need not wait until tomorrow
}

func newApp(r *run, number int, features []feature, proxy string) *app {
	a := &app{run: newRun(r.config), features: features, id: fmt.Sprintf("app%02d", number), proxy: proxy}
	a.rand, a.ledger, a.queue = rand.New(rand.NewPCG(r.seed, uint64(2+number))), r.ledger, a.id
	if a.has(overMQTT) && !a.isStream() {
		a.queue = "mqtt-subscription-" + a.id + "qos1" // guarantee 26
	}
	a.transient = r.m.Clustered && !a.has(overMQTT) && a.oneIn(2)
	return a
}

func (a *app) has(f feature) bool {
	return slices.Contains(a.features, f) || f == deadLettering && a.has(chained)
}

// isStream reports whether the queue is a stream. A quorum queue cannot be one, so that pair shares its messages with a stream instead.
func (a *app) isStream() bool { return a.has(streamed) && !a.has(replicated) }

// sideQueue names the queue that gets dead letters and moved messages.
func (a *app) sideQueue() string { return a.id + ".side" }

func (a *app) in(host string) *amqp.Channel { return a.channel(&model.Host{Name: host}) }

func (a *app) disconnect() { a.closeClients(func(string) bool { return true }) }

// settings returns what the features ask of the queue, as policy keys.
func (a *app) settings() object {
	all := object{}
	byFeature := map[feature]object{
		expiring:       {"message-ttl": pick(a.run, 30, 300)},
		limited:        {"max-length": pick(a.run, 2, 5), "overflow": pick(a.run, "drop-head", "drop-head", "reject-publish", "reject-publish-dlx")},
		deadLettering:  {"dead-letter-exchange": "", "dead-letter-routing-key": a.sideQueue()},
		deliveryLimit:  {"delivery-limit": pick(a.run, 0, 1)},
		retrying:       {"retry-delays": pick(a.run, "1ms", "1ms", "10ms,1d")},
		delayedRequeue: {"delayed-retry-type": "all", "delayed-retry-min": pick(a.run, 10, day)},
		grouped:        {"message-groups": true},
		lastValue:      {"last-value-key": "color"},
		uniqueIDs:      {"deduplicate-ids": "1d"},
		uniqueHeaders:  {"message-deduplication": true},
		timingOut:      {"consumer-timeout": consumerTimeout.Milliseconds()},
		chained:        {"dead-letter-exchange": "", "dead-letter-routing-key": a.sideQueue()},
		afterSync:      {"deliver-after-sync": true},
	}
	for _, f := range a.features {
		maps.Copy(all, byFeature[f])
	}
	if a.has(limited) && a.has(prioritized) && a.oneIn(2) {
		all["overflow"] = "drop-lowest-priority"
	}
	if a.has(deadLettering) && a.has(replicated) && a.oneIn(2) {
		all["dead-letter-strategy"], all["overflow"] = "at-least-once", "reject-publish"
	}
	return all
}

// fixedArguments returns the arguments for which there is no policy key.
func (a *app) fixedArguments() amqp.Table {
	arguments := amqp.Table{}
	switch {
	case a.isStream():
		return amqp.Table{"x-queue-type": "stream"}
	case a.has(replicated) || a.has(deliveryLimit):
		arguments["x-queue-type"] = "quorum"
	case a.has(prioritized):
		arguments["x-max-priority"] = 5
	}
	if a.has(singleActive) {
		arguments["x-single-active-consumer"] = true
	}
	return arguments
}

func (a *app) declareQueue(host, name string, arguments amqp.Table) error {
	_, err := a.in(host).QueueDeclare(name, true, false, false, false, arguments)
	return err
}

// declare creates the queues and bridges. Settings that a declaration may not combine come from a policy.
func (a *app) declare() {
	settings := a.settings()
	a.arguments, a.policy = a.fixedArguments(), object{}
	for key, value := range settings {
		a.arguments["x-"+key] = value
	}
	if a.oneIn(4) || a.refusal(a.declareQueue(nearHost, a.queue, a.arguments), amqp.PreconditionFailed) != "" {
		a.arguments, a.policy = a.fixedArguments(), settings
		a.must(a.declareQueue(nearHost, a.queue, a.arguments))
	}
	if a.has(chained) {
		a.declareChain()
	} else if a.has(deadLettering) || a.has(moving) {
		a.must(a.declareQueue(nearHost, a.sideQueue(), nil))
	}
	a.declareExchange()
	if a.has(shovelled) || a.has(federated) {
		a.must(a.declareQueue(farHost, a.queue, nil))
	}
	if a.has(federated) {
		a.federate()
	}
	if a.has(fedByExchange) {
		a.bridgeExchange()
	}
	if len(a.policy) > 0 {
		a.putPolicy(nearHost, a.policy)
	}
	if a.has(timingOut) && a.has(replicated) { // on a busy machine, timeouts can use up the default delivery limit
		a.ledger.Allow(nearHost, a.queue, conservation.Rejection)
	}
	if a.has(deadLettering) {
		a.ledger.Forbid(nearHost, a.queue, conservation.Rejection, conservation.Expiry, conservation.Overflow)
	} else if a.has(retrying) {
		a.ledger.Forbid(nearHost, a.queue, conservation.Rejection)
	}
}

// declareChain declares the side queue and two more. Each passes on what it has no room or no time for, so none may lose a message.
func (a *app) declareChain() {
	name := a.sideQueue()
	for range 2 {
		next := name + ".next"
		arguments := amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": next, "x-max-length": pick(a.run, 0, 1, 2)}
		if arguments["x-overflow"] = pick(a.run, "drop-head", "reject-publish-dlx", "reject-publish-dlx"); a.oneIn(4) {
			arguments["x-message-ttl"] = 10
		}
		a.must(a.declareQueue(nearHost, name, arguments))
		a.ledger.Forbid(nearHost, name, conservation.Expiry, conservation.Overflow)
		if name = next; a.has(undoing) {
			a.ledger.Allow(nearHost, name, conservation.Undo)
		}
	}
	a.must(a.declareQueue(nearHost, name, nil))
}

func (a *app) declareExchange() {
	kind, arguments, queues := "fanout", amqp.Table{}, []string{a.queue}
	if a.has(delayedRouting) {
		kind, arguments["x-delayed-type"] = "x-delayed-message", "fanout"
	}
	a.must(a.in(nearHost).ExchangeDeclare(a.id, kind, !a.transient, false, false, false, arguments))
	if a.has(streamed) && !a.isStream() {
		queues = append(queues, a.id+".stream")
		a.must(a.declareQueue(nearHost, queues[1], amqp.Table{"x-queue-type": "stream"}))
	}
	for _, queue := range queues {
		a.must(a.in(nearHost).QueueBind(queue, "", a.id, false, nil))
	}
}

func (a *app) putPolicy(host string, definition object) {
	a.call("PUT", path("policies", host, a.id), object{"pattern": "^" + a.queue + "$", "apply-to": "queues", "definition": definition}, nil)
}

// federate lets the queue pull from its namesake in farHost, and mostly the other way round too.
func (a *app) federate() {
	pull := func(host, from string) {
		value := object{"uri": uri(a.proxy, from), "prefetch-count": pick(a.run, 1, 100), "reconnect-delay": 1}
		a.call("PUT", path("parameters", "federation-upstream", host, a.id), object{"value": value}, nil)
		a.bridges = append(a.bridges, "from "+from)
	}
	a.policy["federation-upstream"] = a.id
	pull(nearHost, farHost)
	if !a.has(shovelled) && !a.oneIn(4) {
		pull(farHost, nearHost)
		a.putPolicy(farHost, object{"federation-upstream": a.id})
	}
}

// bridgeExchange feeds the exchange from its namesake in farHost, by a shovel or by federation.
func (a *app) bridgeExchange() {
	name, far := a.id+".exchange", uri(a.proxy, farHost)
	a.must(a.in(farHost).ExchangeDeclare(a.id, "fanout", true, false, false, false, nil))
	component, value := "shovel", object{"src-uri": far, "src-exchange": a.id, "dest-uri": "amqp://", "dest-exchange": a.id, "reconnect-delay": 1}
	if a.oneIn(2) {
		component, value = "federation-upstream", object{"uri": far, "reconnect-delay": 1}
		policy := object{"pattern": "^" + a.id + "$", "apply-to": "exchanges", "definition": object{component: name}}
		a.call("PUT", path("policies", nearHost, name), policy, nil)
	}
	a.call("PUT", path("parameters", component, nearHost, name), object{"value": value}, nil)
	a.bridges = append(a.bridges, component+" of the exchange")
	a.awaitBindingFrom(farHost, a.id)
}

// awaitBindingFrom waits until a bridge has bound its queue to an exchange.
func (r *run) awaitBindingFrom(host, exchange string) {
	r.eventually(func() string {
		var bindings []object
		r.call("GET", path("exchanges", host, exchange, "bindings", "source"), nil, &bindings)
		if len(bindings) == 0 {
			return "the bridge has not bound its queue"
		}
		return ""
	})
}

// shovel starts a shovel between the queue and its namesake in farHost. It replaces the previous one.
func (a *app) shovel(from, to string) {
	value := object{"reconnect-delay": 1, "src-prefetch-count": pick(a.run, 1, 100)}
	for _, end := range []struct{ prefix, host string }{{"src-", from}, {"dest-", to}} {
		way := pick(a.run, "local", "local", "amqp091", "amqp10")
		if value[end.prefix+"uri"] = uri(a.proxy, end.host); way == "local" {
			value[end.prefix+"uri"] = "amqp:///" + path(end.host)
		}
		if way == "amqp10" {
			value[end.prefix+"protocol"], value[end.prefix+"address"] = way, "/queues/"+a.queue
		} else {
			value[end.prefix+"queue"], value[end.prefix+"predeclared"] = a.queue, true
		}
	}
	a.call("PUT", path("parameters", "shovel", nearHost, a.id), object{"value": value}, nil)
	a.bridges = append(a.bridges, fmt.Sprint(value))
}
