package router

// The exchange types.
const (
	Direct  = "direct"
	Fanout  = "fanout"
	Topic   = "topic"
	Headers = "headers"

	ConsistentHash = "x-consistent-hash"
	ModulusHash    = "x-modulus-hash"
	Random         = "x-random"
	LocalRandom    = "x-local-random"
	RecentHistory  = "x-recent-history"
	DelayedMessage = "x-delayed-message"
	JMSTopic       = "x-jms-topic"
	// Selector routes by the content of messages. RabbitMQ has no such type.
	Selector = "x-selector"
	// MessageDeduplication routes like a fanout. The router's owner gives it an [Exchange.Deduplication].
	MessageDeduplication = "x-message-deduplication"
	// FederationUpstream is declared by a broker that federates an exchange from here. It is a fanout that stops loops: see [MaxHopsArgument].
	FederationUpstream = "x-federation-upstream"
)

// argAlternate is the declare argument that names an exchange's alternate.
const argAlternate = "alternate-exchange"

// Exchange describes an exchange. The router keeps the argument map it is given: it must not be
// changed afterwards.
type Exchange struct {
	Name       string
	Type       string
	Durable    bool // stored for the owner
	AutoDelete bool // deleted with its last binding as source (EXCH-10)
	Internal   bool // stored and reported by Route; refusing is the owner's
	Arguments  map[string]any

	// Alternate names the exchange that a policy gives to messages this one routes nowhere; empty
	// means none. The argument alternate-exchange beats it (ROUTE-03). The exchange need not exist.
	Alternate string
	// Delays says that a policy makes it hold messages with a delay, whatever its type (see DelayedMessage).
	Delays bool
	// Deduplication is what its arguments and policies say about duplicates. The router's owner sets it.
	Deduplication Deduplication
}

// RoutesAs returns the exchange's type or, for a DelayedMessage exchange, the type that it routes as.
func (e *Exchange) RoutesAs() string { return routesAs(e.Type, e.Arguments) }

// Types lists the names of the exchange types, sorted (EXCH-01).
func Types() []string {
	return []string{
		Direct, Fanout, Headers, Topic,
		ConsistentHash, DelayedMessage, FederationUpstream, JMSTopic, LocalRandom, MessageDeduplication, ModulusHash, Random, RecentHistory, Selector,
	}
}

// The exchanges to which the broker itself publishes.
const (
	TraceExchange = "amq.rabbitmq.trace" // what clients publish and get, in each vhost where that is asked for
	EventExchange = "amq.rabbitmq.event" // what happens in the broker, in EventVHost only
)

// TransactionExchange takes the decisions about transactional messages. It routes nothing, so no router has it.
const TransactionExchange = "amq.transaction"

// EventVHost is the vhost that has EventExchange.
const EventVHost = "/"

// PredeclaredIn lists the exchanges that the vhost of a name starts with beside the default one.
func PredeclaredIn(vhost string) []Exchange {
	all := Predeclared()
	if vhost == EventVHost {
		all = append(all, Exchange{Name: EventExchange, Type: Topic, Durable: true, Internal: true})
	}
	return all
}

// Predeclared lists the exchanges that every vhost starts with beside the default one, which is always
// there (6.1).
func Predeclared() []Exchange {
	return []Exchange{
		{Name: "amq.direct", Type: Direct, Durable: true},
		{Name: "amq.fanout", Type: Fanout, Durable: true},
		{Name: "amq.headers", Type: Headers, Durable: true},
		{Name: "amq.match", Type: Headers, Durable: true},
		{Name: TraceExchange, Type: Topic, Durable: true, Internal: true},
		{Name: "amq.topic", Type: Topic, Durable: true},
	}
}

// exchange is an exchange at work.
type exchange[Q comparable] struct {
	vertex[Q]
	declared  Exchange
	alternate string // in effect; empty for none
	bindings  map[identity]*binding[Q]
	peak      int // of bindings: see without
	matcher   matcher[Q]
	guards    *guards[Q] // nil unless a binding has one
	filter    *Filter    // nil unless it drops duplicates
	chooses   bool       // among its bindings: see Exchange.Chooses
	live      int        // bindings whose destination is there; right for auto-delete exchanges only
	watchers  []Watcher
}

// heedsUnlinked reports whether the exchange must know at once that a binding's destination is gone.
func (x *exchange[Q]) heedsUnlinked() bool { return x.chooses || x.declared.AutoDelete }

// resolveAlternate settles whose alternate exchange is in effect.
func (x *exchange[Q]) resolveAlternate() {
	x.alternate = CleanName(x.declared.Alternate)
	if name, ok := x.declared.Arguments[argAlternate].(string); ok {
		x.alternate = CleanName(name)
	}
}

// matcher is an exchange type at work: the bindings of one exchange, arranged for finding. Adding a
// type means implementing it and naming it in newMatcherOf and Types, and in checkArguments if not all
// declare arguments are right for it.
type matcher[Q comparable] interface {
	// check refuses a binding that the type cannot have.
	check(b *Binding) error
	add(b *binding[Q])
	remove(b *binding[Q])
	// match offers s the targets of s.message and tells it what the answer depends on. It must not
	// write to the matcher.
	match(s *Scratch[Q])
}

// checkArguments refuses declare arguments that an exchange type cannot have.
func checkArguments(kind string, arguments map[string]any) error {
	switch kind {
	case ConsistentHash:
		return checkHashArguments(arguments)
	case RecentHistory:
		return checkHistory(arguments)
	case DelayedMessage:
		return checkDelayed(arguments)
	case MessageDeduplication:
		return checkDeduplicating(arguments)
	}
	return nil
}

// newMatcher makes the empty matcher of an exchange.
func newMatcher[Q comparable](e *Exchange, ids *idPool) (matcher[Q], error) {
	made, err := newMatcherOf[Q](routesAs(e.Type, e.Arguments), e, ids)
	if err == nil && (e.Type == DelayedMessage || e.Delays) {
		made = &delayedMatcher[Q]{matcher: made, holder: newHoldingExchange(e)}
	}
	return made, err
}

// newMatcherOf makes the empty matcher of the type that an exchange routes as.
func newMatcherOf[Q comparable](kind string, e *Exchange, ids *idPool) (matcher[Q], error) {
	switch kind {
	case Direct:
		return &directMatcher[Q]{keys: make(map[string]*bucket[Q])}, nil
	case Fanout, MessageDeduplication:
		return &fanoutMatcher[Q]{}, nil
	case FederationUpstream:
		return newFederationMatcher[Q](e.Arguments), nil
	case Topic:
		return newTopicMatcher[Q](ids), nil
	case Headers:
		return newHeadersMatcher[Q](), nil
	case ConsistentHash:
		return newConsistentMatcher[Q](e.Arguments), nil
	case Selector, JMSTopic:
		return &selectorMatcher[Q]{kind: kind}, nil
	case ModulusHash:
		return &modulusMatcher[Q]{}, nil
	case Random:
		return &randomMatcher[Q]{}, nil
	case LocalRandom:
		return &localRandomMatcher[Q]{}, nil
	case RecentHistory:
		return &historyMatcher[Q]{holder: newHoldingExchange(e)}, nil
	}
	return nil, UnknownType{Type: kind}
}
