package access

import (
	"cmp"
	"slices"
)

// cacheSize is how many answers are remembered; it is RabbitMQ's number (AUTH-04).
const cacheSize = 12

// Cache checks permissions for one subject, and remembers granted ones until a new state is published: so a change takes
// effect with the next check. Refusals are not remembered, for they close the channel.
//
// It belongs to one connection and is for one goroutine at a time.
type Cache struct {
	// Immutable.
	control *Control
	who     Subject
	all     bool // anything is permitted

	// As of the generation.
	generation uint64
	permission *permission
	anyTopics  bool // some exchange's topics are restricted
	allowed    ring[question]
	topics     ring[topicAnswer]
	granted    *ring[topicQuestion] // by another authority; nil until there is one
}

// question is one that was answered with yes.
type question struct {
	operation Operation
	resource  Resource
}

// topicAnswer says what restricts the topics of an exchange: nil is nothing.
type topicAnswer struct {
	exchange   string
	permission *topicPermission
}

// topicQuestion is one that another authority has answered with yes.
type topicQuestion struct {
	operation     Operation
	exchange, key string
}

// ring keeps the last values.
type ring[T any] struct {
	values [cacheSize]T
	used   int
	next   int
}

func (r *ring[T]) add(value T) {
	r.values[r.next] = value
	r.next = (r.next + 1) % len(r.values)
	r.used = min(r.used+1, len(r.values))
}

// NewCache returns a cache of the answers to one subject.
func NewCache(control *Control, who Subject) *Cache {
	c := &Cache{control: control, who: who}
	c.forget(c.Generation())
	return c
}

// NewUnlimited returns a cache that permits everything, to who operates the machine.
func NewUnlimited(control *Control, who Subject) *Cache {
	c := &Cache{control: control, who: who, all: true}
	c.forget(control.Generation())
	return c
}

// anything is the permission for everything.
var anything = func() *permission {
	p, err := Permission{Configure: ".*", Write: ".*", Read: ".*"}.compile()
	if err != nil {
		panic(err)
	}
	return p
}()

// Subject returns whom the cache asks for.
func (c *Cache) Subject() Subject { return c.who }

// Generation grows whenever a state is published. Until then granted permissions stay valid.
func (c *Cache) Generation() uint64 {
	if c.who.Authority == nil {
		return c.control.Generation()
	}
	return c.generationElsewhere()
}

// generationElsewhere grows with the other authority's generation too: neither ever shrinks, so the same sum means that both
// are the same. It is kept apart so that Generation, which each publish asks for, is inlined.
//
//go:noinline
func (c *Cache) generationElsewhere() uint64 {
	return c.control.Generation() + c.who.Authority.Generation()
}

// refresh forgets everything if a newer state was published.
func (c *Cache) refresh() {
	if generation := c.Generation(); generation != c.generation {
		c.forget(generation)
	}
}

// forget starts afresh. The caller has read the generation before this reads the state. So if a state is published in
// between, the cache is cleared once more, and never keeps an old answer.
func (c *Cache) forget(generation uint64) {
	if c.all {
		*c = Cache{control: c.control, who: c.who, all: true, generation: generation, permission: anything}
		return
	}
	if c.who.Authority != nil {
		*c = Cache{control: c.control, who: c.who, generation: generation, anyTopics: true}
		return
	}
	*c = Cache{
		control: c.control, who: c.who, generation: generation,
		permission: c.control.State().permissionOf(c.who),
		anyTopics:  c.control.State().anyTopics(c.who.User, c.who.VHost),
	}
}

// Check refuses an operation that there is no permission for (AUTH-01). Errors are *refusal.Error. The name
// of the resource is kept.
func (c *Cache) Check(o Operation, r Resource) error {
	c.refresh()
	want := question{o, r}
	for i := range c.allowed.used {
		if c.allowed.values[i] == want {
			return nil
		}
	}
	if err := c.permission.check(c.who, o, r); err != nil {
		return err
	}
	if err := cmp.Or(c.checkTopicQueue(o, r), c.checkSetAside(o, r)); err != nil {
		return err
	}
	c.allowed.add(want)
	return nil
}

// Remembers reports whether Check would say yes without looking further. It is for names that stand in a
// buffer and are not worth a string yet.
func (c *Cache) Remembers(o Operation, k Kind, name []byte) bool {
	c.refresh()
	for i := range c.allowed.used {
		if q := &c.allowed.values[i]; q.operation == o && q.resource.Kind == k && q.resource.Name == string(name) {
			return true
		}
	}
	return false
}

// CheckAny refuses if there is no permission of any kind: see State.CheckAny.
func (c *Cache) CheckAny(r Resource) error {
	c.refresh()
	return c.permission.checkAny(c.who, r)
}

// CheckTopic refuses a routing key: see State.CheckTopic. The cache remembers the restriction of the exchange. The name
// of the exchange is kept.
func (c *Cache) CheckTopic(o Operation, exchange, key string) error {
	if c.who.Authority != nil {
		return c.checkTopicElsewhere(topicQuestion{o, exchange, key})
	}
	return c.topicPermission(exchange).check(c.who, o, exchange, key)
}

func (c *Cache) checkTopicElsewhere(want topicQuestion) error {
	c.refresh()
	if c.granted == nil {
		c.granted = &ring[topicQuestion]{}
	}
	if slices.Contains(c.granted.values[:c.granted.used], want) {
		return nil
	}
	if err := (*topicPermission)(nil).check(c.who, want.operation, want.exchange, want.key); err != nil {
		return err
	}
	c.granted.add(want)
	return nil
}

func (c *Cache) topicPermission(exchange string) *topicPermission {
	c.refresh()
	for i := range c.topics.used {
		if c.topics.values[i].exchange == exchange {
			return c.topics.values[i].permission
		}
	}
	p := c.control.State().topicPermission(c.who.User, c.who.VHost, exchange).forSubject(c.who)
	c.topics.add(topicAnswer{exchange, p})
	return p
}

// UsesEverything reports whether the user is known to have permission to write to and read from every name and topic of the virtual host.
// It never asks another authority.
func (c *Cache) UsesEverything() bool {
	c.refresh()
	p := c.permission
	return p != nil && !c.anyTopics && !p.converted() && slices.Contains(matchAll, p.Write) && slices.Contains(matchAll, p.Read)
}

// RestrictsAnyTopics reports whether there is an exchange for which RestrictsTopics says yes.
func (c *Cache) RestrictsAnyTopics() bool {
	c.refresh()
	return c.anyTopics
}

// RestrictsTopics reports whether CheckTopic has to be asked for each routing key of an exchange.
func (c *Cache) RestrictsTopics(exchange string) bool {
	return c.who.Authority != nil || c.topicPermission(exchange) != nil
}
