package model

import (
	"slices"
	"strings"
)

// Exchange is an exchange other than the default one.
type Exchange struct {
	Type      string
	Durable   bool
	Alternate string // empty for none
}

// Binding binds a queue or an exchange to an exchange.
type Binding struct {
	Source, Destination string
	ToExchange          bool
	Key                 string
	Color               string // the argument that a headers exchange compares; empty for none
	Selector            string // a key of Selectors, for an exchange of type x-selector
	Marker              string // the name of another argument, such as Backfill; empty for none
}

// DeclareExchange creates an exchange whose name is free.
func (h *Host) DeclareExchange(name string, x Exchange) {
	h.Exchanges[name], h.declared[name], h.tenants[name] = x, h.broker.next(), 0
}

// DeleteExchange deletes an exchange with the bindings from it and to it.
func (h *Host) DeleteExchange(name string) {
	delete(h.Exchanges, name)
	h.Bindings = slices.DeleteFunc(h.Bindings, func(b Binding) bool { return b.Source == name || b.ToExchange && b.Destination == name })
}

// Unbind removes a binding.
func (h *Host) Unbind(b Binding) {
	h.Bindings = slices.DeleteFunc(h.Bindings, func(other Binding) bool { return other == b })
}

// addBinding adds a binding if it is new and both its ends exist.
func (h *Host) addBinding(b Binding) {
	_, source := h.Exchanges[b.Source]
	_, destination := h.Exchanges[b.Destination]
	if !b.ToExchange {
		destination = h.Queues[b.Destination] != nil
	}
	if source && destination && !slices.Contains(h.Bindings, b) {
		h.Bindings = append(h.Bindings, b)
	}
}

// route returns the queues that a message reaches now, sorted by name.
func (h *Host) route(m *Message) []*Queue { return h.routeBy(m, h.Bindings, true) }

func (h *Host) routeBy(m *Message, bindings []Binding, alternates bool) []*Queue {
	reached, visited := map[string]*Queue{}, map[string]bool{}
	var visit func(name string)
	visit = func(name string) {
		x, exists := h.Exchanges[name]
		if !exists || visited[name] {
			return
		}
		visited[name] = true
		matched := false
		for _, b := range bindings {
			if b.Source != name || !b.matches(x.Type, m) {
				continue
			}
			if matched = true; b.ToExchange {
				visit(b.Destination)
			} else {
				reached[b.Destination] = h.Queues[b.Destination]
			}
		}
		if !matched && alternates {
			visit(x.Alternate) // ROUTE-03
		}
	}
	visit(m.Exchange)
	for _, key := range m.keys() {
		if m.Exchange == "" && h.Queues[key] != nil { // ROUTE-05
			reached[key] = h.Queues[key]
		}
	}
	return Sorted(reached)
}

func (b *Binding) matches(exchangeType string, m *Message) bool {
	switch exchangeType {
	case "direct":
		return slices.Contains(m.keys(), b.Key)
	case "headers":
		return b.Color == "" || b.Color == m.Color
	case "x-selector":
		return Selectors[b.Selector](m)
	case "topic":
		pattern := strings.Split(b.Key, ".")
		topic, _ := m.AsMQTT() // a level that has dots counts as one word, too
		return matchWords(pattern, strings.Split(topic, "/"), "*") ||
			slices.ContainsFunc(m.keys(), func(key string) bool { return matchWords(pattern, strings.Split(key, "."), "*") })
	}
	return true
}

// matchWords matches a binding key or an MQTT filter. one is the wildcard for one word.
func matchWords(pattern, words []string, one string) bool {
	switch {
	case len(pattern) == 0:
		return len(words) == 0
	case pattern[0] == "#":
		return matchWords(pattern[1:], words, one) || len(words) > 0 && matchWords(pattern, words[1:], one)
	}
	return len(words) > 0 && (pattern[0] == one || pattern[0] == words[0]) && matchWords(pattern[1:], words[1:], one)
}

// Routes reports whether a message would be routed to any queue.
func (h *Host) Routes(m Message) bool { return len(h.route(&m)) > 0 }

// Selectors are some selectors, each with its meaning.
var Selectors = map[string]func(*Message) bool{
	"":                              func(*Message) bool { return true },
	"color = 'red'":                 func(m *Message) bool { return m.Color == "red" },
	"NOT color IN ('red')":          func(m *Message) bool { return m.Color != "" && m.Color != "red" }, // unknown without the header
	"color IS NULL OR priority > 5": func(m *Message) bool { return m.Color == "" || m.Priority > 5 },
	"JMSPriority BETWEEN 3 AND 6":   func(m *Message) bool { return m.Priority == 0 || m.Priority >= 3 && m.Priority <= 6 },
	"routing_key LIKE '%._'":        func(m *Message) bool { return len(m.Key) > 1 && m.Key[len(m.Key)-2] == '.' },
	"body.order.even":               func(m *Message) bool { return strings.Contains(m.Body, `"even":true`) },
	"body.order IS NULL AND color > 1 OR color = 'blue'": func(m *Message) bool { return m.Color == "blue" },
}
