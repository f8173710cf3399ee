package past

import (
	"math"
	"slices"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// reader decides which of an exchange's past messages a user may read. It may ask another server, so no lock may be held.
type reader struct {
	host    *state.Host
	permits *access.Cache
	grants  access.Grants

	exchanges map[string]exchangeRights
	topics    map[topic]int64 // see topicSince
}

type exchangeRights struct {
	readable   bool
	since      int64 // when the user got the permission, in ms
	someTopics bool  // topic permissions apply, or did
}

type topic struct{ exchange, key string }

// mostAnswers bounds each of a reader's caches.
const mostAnswers = 1024

func (h History) newReader(permits *access.Cache) *reader {
	return &reader{host: h.Host, permits: permits, grants: permits.Grants(), exchanges: make(map[string]exchangeRights), topics: make(map[topic]int64)}
}

func (r *reader) rights(exchange string) exchangeRights {
	rights, known := r.exchanges[exchange]
	if known {
		return rights
	}
	x, _ := r.host.ExchangeNamed(exchange)
	rights = exchangeRights{
		readable:   r.permits.Check(access.Read, access.Exchange(exchange)) == nil,
		since:      r.grants.Since(access.Exchange(exchange)),
		someTopics: x.Type == router.Topic && (r.permits.RestrictsTopics(exchange) || r.grants.RestrictedTopics(exchange)),
	}
	if len(r.exchanges) == mostAnswers {
		clear(r.exchanges)
	}
	r.exchanges[exchange] = rights
	return rights
}

// never is the time of a permission that the user lacks.
const never = math.MaxInt64

// topicSince returns the time in ms from which the user's topic permissions allow a key.
func (r *reader) topicSince(exchange, key string) int64 {
	if !r.rights(exchange).someTopics {
		return 0
	}
	since, known := r.topics[topic{exchange, key}]
	if !known {
		if len(r.topics) == mostAnswers {
			clear(r.topics)
		}
		if since = never; r.permits.CheckTopic(access.Read, exchange, key) == nil {
			since = r.grants.TopicSince(exchange, key)
		}
		r.topics[topic{exchange, key}] = since
	}
	return since
}

// mayBind reports whether the user has the read permissions that a binding needs.
func (r *reader) mayBind(b *router.Binding) bool {
	return r.rights(b.Source).readable && r.topicSince(b.Source, b.Key) != never
}

// narrow removes the keys that the user may not read in an exchange from the routing of p. It reports whether a key is left.
func (r *reader) narrow(m *router.Message, p *published, exchange string) bool {
	rights := r.rights(exchange)
	if rights.readable && p.Time < rights.since {
		return false
	}
	if !rights.someTopics {
		return true
	}
	refused := func(key []byte) bool { return p.Time < r.topicSince(exchange, string(key)) }
	if len(m.ExtraKeys) > 0 && p.message.FromMQTT() { // two spellings of one MQTT topic, of which the second is exact
		return !refused(m.ExtraKeys[0])
	}
	keys := slices.DeleteFunc(append(m.ExtraKeys, m.Key), refused)
	if len(keys) == 0 {
		return false
	}
	m.Key, m.ExtraKeys = keys[len(keys)-1], keys[:len(keys)-1]
	return true
}
