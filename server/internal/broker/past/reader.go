package past

import (
	"slices"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// reader decides which of an exchange's past messages a user may read. It may ask another server, so no lock may be held.
type reader struct {
	host    *state.Host
	permits *access.Cache

	exchanges map[string]exchangeRights
	topics    map[topic]bool
}

type exchangeRights struct {
	readable   bool
	someTopics bool // topic permissions apply
}

type topic struct{ exchange, key string }

// mostAnswers bounds each of a reader's caches.
const mostAnswers = 1024

func (h History) newReader(permits *access.Cache) *reader {
	return &reader{host: h.Host, permits: permits, exchanges: make(map[string]exchangeRights), topics: make(map[topic]bool)}
}

func (r *reader) rights(exchange string) exchangeRights {
	rights, known := r.exchanges[exchange]
	if known {
		return rights
	}
	x, _ := r.host.ExchangeNamed(exchange)
	rights = exchangeRights{
		readable:   r.permits.Check(access.Read, access.Exchange(exchange)) == nil,
		someTopics: x.Type == router.Topic && r.permits.RestrictsTopics(exchange),
	}
	if len(r.exchanges) == mostAnswers {
		clear(r.exchanges)
	}
	r.exchanges[exchange] = rights
	return rights
}

// mayReadTopic reports whether the user's topic permissions allow a key.
func (r *reader) mayReadTopic(exchange, key string) bool {
	if !r.rights(exchange).someTopics {
		return true
	}
	allowed, known := r.topics[topic{exchange, key}]
	if !known {
		if len(r.topics) == mostAnswers {
			clear(r.topics)
		}
		allowed = r.permits.CheckTopic(access.Read, exchange, key) == nil
		r.topics[topic{exchange, key}] = allowed
	}
	return allowed
}

// mayBind reports whether the user has the read permissions that a binding needs.
func (r *reader) mayBind(b *router.Binding) bool {
	return r.rights(b.Source).readable && r.mayReadTopic(b.Source, b.Key)
}

// narrow removes the keys that the user may not read in an exchange from the routing of p. It reports whether a key is left.
func (r *reader) narrow(m *router.Message, p *published, exchange string) bool {
	if !r.rights(exchange).someTopics {
		return true
	}
	if len(m.ExtraKeys) > 0 && p.message.FromMQTT() { // two spellings of one MQTT topic
		if r.permits.Subject().ClientID != "" {
			return r.mayReadTopic(exchange, string(m.ExtraKeys[0]))
		}
		return r.mayReadTopic(exchange, string(m.Key))
	}
	keys := slices.DeleteFunc(append(m.ExtraKeys, m.Key), func(key []byte) bool { return !r.mayReadTopic(exchange, string(key)) })
	if len(keys) == 0 {
		return false
	}
	m.Key, m.ExtraKeys = keys[len(keys)-1], keys[:len(keys)-1]
	return true
}
