package spec

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// Upstream is a broker from which exchanges and queues are federated.
type Upstream struct {
	// URIs are alternatives. There is at least one.
	URIs []URI
	// Exchange and Queue are the names at the upstream. Empty means the name of the federated exchange or queue.
	Exchange, Queue string
	ConsumerTag     string
	Prefetch        int // 1 to MaxPrefetch
	// ReconnectDelay is the time between attempts. As in RabbitMQ, 0 means that a link does not reconnect.
	ReconnectDelay time.Duration
	AckMode        AckMode
	TrustUserID    bool
	MaxHops        int

	// Expires, MessageTTL and QueueType are for the queue that a federated exchange has at the upstream. Times are in ms. Expires is 0
	// and MessageTTL is -1 if there is none. QueueType is classic, quorum or empty.
	Expires, MessageTTL int64
	QueueType           string
	// KeepResources leaves that queue in place when the link is removed (resource-cleanup-mode never).
	KeepResources bool
}

// AllUpstreams is the name of the set that holds every upstream of a virtual host.
const AllUpstreams = "all"

// MaxSetMembers is how many upstreams a set may list.
const MaxSetMembers = 256

// UpstreamSet lists upstreams.
type UpstreamSet []Member

// Member is an entry of a set: the name of an upstream, and settings that replace the upstream's.
type Member struct {
	Upstream  string
	overrides map[string]any
}

// Apply returns an upstream with the member's settings.
func (m Member) Apply(u Upstream) Upstream {
	return (&fields{values: m.overrides}).upstream(u) // ParseUpstreamSet has checked them
}

// ParseUpstream reads the JSON value of an upstream in a virtual host. As in RabbitMQ, a URI without a virtual host means the one of the
// same name.
func ParseUpstream(vhost, value string) (Upstream, error) {
	f, err := parseFields(value)
	if err != nil {
		return Upstream{}, err
	}
	u := defaultUpstream()
	u.URIs = f.uris("uri", vhost)
	u = f.upstream(u)
	if err := f.finish(); err != nil {
		return Upstream{}, err
	}
	return u, nil
}

// ParseUpstreamSet reads the JSON value of a set. The upstreams that it names need not exist.
func ParseUpstreamSet(value string) (UpstreamSet, error) {
	v, err := decode(value)
	if err != nil {
		return nil, err
	}
	errShape := errors.New(`the value must be a list of objects such as {"upstream": "name"}`)
	list, ok := v.([]any)
	if !ok {
		return nil, errShape
	}
	if len(list) > MaxSetMembers {
		return nil, fmt.Errorf("a set may list at most %d upstreams", MaxSetMembers)
	}
	set := make(UpstreamSet, len(list))
	for i, item := range list {
		values, ok := item.(map[string]any)
		if !ok {
			return nil, errShape
		}
		f := &fields{values: values}
		if set[i] = (Member{Upstream: f.name("upstream", ""), overrides: values}); set[i].Upstream == "" {
			f.fault("upstream is required")
		}
		f.upstream(defaultUpstream())
		if err := f.finish(); err != nil {
			return nil, fmt.Errorf("entry %d: %w", i+1, err)
		}
	}
	return set, nil
}

func defaultUpstream() Upstream {
	return Upstream{Prefetch: DefaultPrefetch, ReconnectDelay: DefaultReconnectDelay, AckMode: OnConfirm, MaxHops: 1, MessageTTL: -1}
}

// upstream returns u with the settings that upstreams and members of sets have in common.
func (f *fields) upstream(u Upstream) Upstream {
	u.Exchange, u.Queue, u.ConsumerTag = f.name("exchange", u.Exchange), f.name("queue", u.Queue), f.name("consumer-tag", u.ConsumerTag)
	u.Prefetch, u.ReconnectDelay, u.AckMode = f.prefetch(u.Prefetch, "prefetch-count"), f.reconnectDelay(u.ReconnectDelay), f.ackMode(u.AckMode)
	u.TrustUserID = f.flag(u.TrustUserID, "trust-user-id")
	u.MaxHops = int(f.number(int64(u.MaxHops), 1, math.MaxInt16, "max-hops"))
	u.Expires, u.MessageTTL = f.number(u.Expires, 1, math.MaxInt64, "expires"), f.number(u.MessageTTL, 0, math.MaxInt64, "message-ttl")
	u.QueueType = choice(f, "queue-type", u.QueueType, "classic", "quorum")
	if mode := choice(f, "resource-cleanup-mode", "", "default", "never"); mode != "" {
		u.KeepResources = mode == "never"
	}
	// These have no effect. RabbitMQ 3 exports ha-policy, which was for mirrored queues.
	f.flag(false, "bind-nowait")
	choice(f, "channel-use-mode", "", "multiple", "single")
	f.text("ha-policy", "")
	return u
}
