package admin

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"net/url"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// defaultExchange stands for the exchange without a name in paths (API-07).
const defaultExchange = schema.DefaultExchange

type exchange struct {
	router.Exchange
	host     *state.Host
	in       *state.Inventory
	activity broker.ExchangeActivity
}

var exchangeColumns = columns[exchange]{
	"name":                      func(_ *request, x *exchange) any { return x.Name },
	"vhost":                     func(_ *request, x *exchange) any { return x.host.Name },
	"type":                      func(_ *request, x *exchange) any { return x.Type },
	"durable":                   func(_ *request, x *exchange) any { return x.Durable },
	"auto_delete":               func(_ *request, x *exchange) any { return x.AutoDelete },
	"internal":                  func(_ *request, x *exchange) any { return x.Internal },
	"arguments":                 func(_ *request, x *exchange) any { return plainTable(x.Arguments) },
	"user_who_performed_action": func(*request, *exchange) any { return "" },
	"policy": func(_ *request, x *exchange) any {
		_, applied := x.in.Policies.EffectiveExchange(x.Name, amqp.Table(x.Arguments))
		return orNull(applied.Policy)
	},
	"messages_delayed": func(_ *request, x *exchange) any { return orAbsent(x.host.DelayedBy(x.Name)) },
	"message_stats": func(r *request, x *exchange) any {
		a := &x.activity
		if a.Now == (broker.ExchangeCounts{}) || r.statsDisabled() {
			return absent{}
		}
		o := object{}
		counted(o, "publish_in", a.Now.In, a.Before.In, a.Span)
		counted(o, "publish_out", a.Now.Out, a.Before.Out, a.Span)
		return r.over(messageRates, "exchange "+x.host.Name+"\x00"+x.Name, o)
	},
}

func listExchanges(r *request) (any, error) {
	var all []exchange
	for _, h := range r.api.Monitor.Hosts(r.seesOnce) {
		i := h.Inventory()
		activity := r.api.Monitor.Exchanges(h.Name)
		for x := range i.Exchanges() {
			all = append(all, exchange{x, h, &i, activity[x.Name]})
		}
	}
	return listing[exchange]{all, exchangeColumns, func(x *exchange) string { return x.Name }}, nil
}

// exchangeName is the one in the path.
func (r *request) exchangeName(part string) string {
	if r.names[part] == defaultExchange {
		return ""
	}
	return r.names[part]
}

// exchange finds the exchange in the path, and its virtual host.
func (r *request) exchange() (*state.Host, router.Exchange, error) {
	h, err := r.host()
	if err != nil {
		return nil, router.Exchange{}, err
	}
	x, ok := h.ExchangeNamed(r.exchangeName("exchange"))
	if !ok {
		return nil, x, notFound
	}
	return h, x, nil
}

func showExchange(r *request) (any, error) {
	h, x, err := r.exchange()
	if err != nil {
		return nil, err
	}
	i := h.Inventory()
	activity := r.api.Monitor.Exchanges(r.names["vhost"])
	o := exchangeColumns.object(r, &exchange{x, h, &i, activity[x.Name]}, nil)
	o["incoming"], o["outgoing"] = []object{}, []object{}
	return o, nil
}

func declareExchange(r *request) (any, error) {
	if err := r.mayUse(access.Configure, access.Exchange(r.exchangeName("exchange"))); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	d := topology.ExchangeDeclaration{
		Name: r.exchangeName("exchange"), Type: cmp.Or(b.text("type"), router.Direct), Durable: b.flag("durable", true),
		AutoDelete: b.flag("auto_delete", false), Internal: b.flag("internal", false), Arguments: b.table("arguments"),
	}
	c, err := r.caller()
	if err != nil || b.fault != nil {
		return nil, cmp.Or(b.fault, err)
	}
	_, _, missing := r.exchange()
	if missing == nil && r.onlyCreates() {
		return nil, errSettingExists
	}
	return done{created: missing != nil}, c.DeclareExchange(d)
}

func deleteExchange(r *request) (any, error) {
	if _, _, err := r.exchange(); err != nil {
		return nil, err
	}
	c, err := r.caller()
	if err != nil {
		return nil, err
	}
	return done{}, c.DeleteExchange(r.exchangeName("exchange"), isTrue(r.URL.Query(), "if-unused"))
}

type binding struct {
	router.Binding
	vhost string
}

// propertiesKey names a binding among those with the same source and destination.
func propertiesKey(b *router.Binding) string {
	key := api.PropertiesKey(b.Key)
	if len(b.Arguments) == 0 {
		return key
	}
	hash := sha256.Sum256(amqp.Table(b.Arguments).Raw())
	return key + "~" + base64.RawURLEncoding.EncodeToString(hash[:12])
}

var bindingColumns = columns[binding]{
	"source":           func(_ *request, b *binding) any { return b.Source },
	"vhost":            func(_ *request, b *binding) any { return b.vhost },
	"destination":      func(_ *request, b *binding) any { return b.Destination },
	"destination_type": func(_ *request, b *binding) any { return b.DestinationKind.String() },
	"routing_key":      func(_ *request, b *binding) any { return plain(b.Key) },
	"arguments":        func(_ *request, b *binding) any { return plainTable(b.Arguments) },
	"properties_key":   func(_ *request, b *binding) any { return propertiesKey(&b.Binding) },
	"suspended": func(_ *request, b *binding) any {
		if !b.Suspended {
			return absent{}
		}
		return true
	},
}

// bindings are those that pass. Each queue is bound to the default exchange by its name.
func (r *request) bindings(pass func(*router.Binding) bool) listing[binding] {
	var all []binding
	for _, h := range r.api.Monitor.Hosts(r.seesVHost) {
		i := h.Inventory()
		for name := range i.Queues() {
			if b := (router.Binding{Destination: name, Key: name}); pass(&b) {
				all = append(all, binding{b, h.Name})
			}
		}
		for b := range i.Bindings() {
			if pass(&b) {
				all = append(all, binding{b, h.Name})
			}
		}
	}
	return listing[binding]{all, bindingColumns, func(b *binding) string { return b.Source + " " + b.Destination + " " + b.Key }}
}

func listBindings(r *request) (any, error) {
	return r.bindings(func(*router.Binding) bool { return true }), nil
}

func bindingsFrom(r *request) (any, error) {
	name := r.exchangeName("exchange")
	return r.bindings(func(b *router.Binding) bool { return b.Source == name }), nil
}

func bindingsToExchange(r *request) (any, error) {
	name := r.exchangeName("exchange")
	return r.bindings(func(b *router.Binding) bool { return b.DestinationKind == router.ToExchange && b.Destination == name }), nil
}

func bindingsToQueue(r *request) (any, error) {
	name := r.names["queue"]
	return r.bindings(func(b *router.Binding) bool { return b.DestinationKind == router.ToQueue && b.Destination == name }), nil
}

// namedEnds returns the source and destination in the path.
func (r *request) namedEnds() (b router.Binding, err error) {
	b = router.Binding{Source: r.exchangeName("exchange"), Destination: r.names["destination"]}
	switch r.names["kind"] {
	case "q":
	case "e":
		b.DestinationKind, b.Destination = router.ToExchange, r.exchangeName("destination")
	default:
		return b, notFound
	}
	return b, nil
}

// ends is like namedEnds, but both must exist.
func (r *request) ends() (router.Binding, error) {
	b, err := r.namedEnds()
	if err != nil {
		return b, err
	}
	h, err := r.host()
	if err != nil {
		return b, err
	}
	if _, ok := h.ExchangeNamed(b.Source); !ok {
		return b, r.api.Broker.In(h).NoExchange(b.Source)
	}
	if b.DestinationKind == router.ToExchange {
		if _, ok := h.ExchangeNamed(b.Destination); !ok {
			return b, r.api.Broker.In(h).NoExchange(b.Destination)
		}
	} else if h.QueueNamed(b.Destination) == nil && r.api.Broker.In(h).FindRemotePartition(b.Destination) == nil {
		return b, r.api.Broker.In(h).NoQueue(b.Destination)
	}
	return b, nil
}

// bindingsBetween is empty, as in RabbitMQ, if either end is missing. Kubernetes' topology operator lists bindings before it deletes one,
// and would retry forever after an error.
func bindingsBetween(r *request) (any, error) {
	ends, err := r.namedEnds()
	return r.bindings(func(b *router.Binding) bool {
		return b.Source == ends.Source && b.DestinationKind == ends.DestinationKind && b.Destination == ends.Destination
	}), err
}

func bind(r *request) (any, error) {
	ends, err := r.ends()
	if err != nil {
		return nil, err
	}
	destination := access.Queue(ends.Destination)
	if ends.DestinationKind == router.ToExchange {
		destination = access.Exchange(ends.Destination)
	}
	if err := cmp.Or(r.mayUse(access.Write, destination), r.mayUse(access.Read, access.Exchange(ends.Source))); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	ends.Key, ends.Arguments = b.text("routing_key"), b.table("arguments")
	c, err := r.caller()
	if err != nil || b.fault != nil {
		return nil, cmp.Or(b.fault, err)
	}
	err = r.addBinding(c, ends)
	at := url.PathEscape(r.names["destination"]) + "/" + url.PathEscape(propertiesKey(&ends))
	return done{created: true, at: at}, err
}

// binding finds the binding in the path by its properties_key. Clients that build the key from the routing key escape all of it, only
// its tildes (the topology operator), or nothing. The first reading that names a binding wins.
func (r *request) binding() (binding, error) {
	ends, err := r.namedEnds()
	if err != nil {
		return binding{}, err
	}
	between := r.bindings(func(b *router.Binding) bool {
		return b.Source == ends.Source && b.DestinationKind == ends.DestinationKind && b.Destination == ends.Destination
	}).all
	wanted := r.names["binding"]
	for _, b := range between {
		if propertiesKey(&b.Binding) == wanted {
			return b, nil
		}
	}
	unescaped, _ := url.QueryUnescape(wanted) // empty if it is malformed
	for _, key := range []string{wanted, strings.ReplaceAll(wanted, "%7E", "~"), unescaped} {
		for _, b := range between {
			if b.Key == key && key != "" && len(b.Arguments) == 0 {
				return b, nil
			}
		}
	}
	return binding{}, notFound
}

func showBinding(r *request) (any, error) {
	b, err := r.binding()
	if err != nil {
		return nil, err
	}
	return bindingColumns.object(r, &b, nil), nil
}

func unbind(r *request) (any, error) {
	b, err := r.binding()
	if err != nil {
		return nil, err
	}
	c, err := r.caller()
	if err != nil {
		return nil, err
	}
	return done{}, r.removeBinding(c, b.Binding)
}
