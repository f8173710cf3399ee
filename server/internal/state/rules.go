package state

import (
	"cmp"
	"maps"
	"math"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Facts is what is known of a queue besides its arguments.
func Facts(vhost string, d *queue.Declaration) policy.Queue {
	return policy.Queue{
		VHost: vhost, Name: d.Name, ServerNamed: d.ServerNamed || isGenerated(d.Name),
		Durable: d.Durable, Exclusive: d.Exclusive, AutoDelete: d.AutoDelete,
	}
}

// Wish is facts of a declaration, for which the host's default type counts.
func (h *Host) Wish(d *queue.Declaration) policy.Queue {
	q := Facts(h.Name, d)
	q.DefaultType = h.DefaultType()
	return q
}

// WishAgain is Wish for the redeclaration of an existing queue. The broker's default type is only a setting and may be newer than the queue,
// so a declaration without a type still matches a classic queue.
func (h *Host) WishAgain(d *queue.Declaration) policy.Queue {
	q := h.Wish(d)
	if v, _ := h.of.Control.State().VHost(h.Name); !d.Quorum && !d.Stream && !hasDefaultType(v) {
		q.DefaultType = policy.Classic
	}
	return q
}

func hasDefaultType(v access.VHost) bool {
	_, ok := policy.ParseType(v.DefaultQueueType)
	return ok && v.DefaultQueueType != "" && v.DefaultQueueType != "undefined"
}

// DefaultType is the type of the host's queues that are declared without one (QUEUE-18).
func (h *Host) DefaultType() policy.Type { return h.of.DefaultTypeIn(h.of.Control.State(), h.Name) }

// DefaultTypeIn returns a virtual host's default queue type, or the broker's if it has none.
func (s *State) DefaultTypeIn(hosts *access.State, vhost string) policy.Type {
	v, _ := hosts.VHost(vhost)
	if !hasDefaultType(v) {
		return s.cfg.DefaultQueueType
	}
	t, _ := policy.ParseType(v.DefaultQueueType)
	return t
}

// WithDefaultType says a new queue's type in its arguments if they do not, and the host's default made it: a
// later default is for later queues.
func (h *Host) WithDefaultType(args amqp.Table, t policy.Type) amqp.Table {
	const key = "x-queue-type"
	if _, ok := args[key]; ok || t == policy.Classic {
		return args
	}
	args = maps.Clone(args)
	if args == nil {
		args = amqp.Table{}
	}
	args[key] = t.String()
	return args
}

// RulesOf returns the rules of a queue: what its arguments ask for, which were checked when it was declared,
// and what policies make of that. The topology may be read.
func (h *Host) RulesOf(d *queue.Declaration) queue.Rules {
	var fresh rulesCache
	return *h.cachedRulesOf(&fresh, d)
}

// rulesCache holds the settings and rules of one queue, which the next often shares. The zero value is empty.
type rulesCache struct {
	reader   policy.Reader
	settings *policy.Settings
	rules    *queue.Rules
}

// cachedRulesOf is RulesOf with a result that is read only.
func (h *Host) cachedRulesOf(c *rulesCache, d *queue.Declaration) *queue.Rules {
	settings := c.reader.Effective(&h.Topology.Policies, Facts(h.Name, d), d.Arguments)
	h.tellOverruns()
	if settings != c.settings {
		c.settings, c.rules = settings, new(h.of.cfg.rules(settings, d.Durable))
	}
	if c.rules.Deduplication != (queue.Deduplication{}) {
		h.Windows.want()
	}
	if c.rules.HistoryTime > 0 {
		h.hadHistoryTime.Store(true)
	}
	return c.rules
}

// rules returns the rules that follow from a queue's settings and the broker's own.
func (c *Config) rules(settings *policy.Settings, durable bool) queue.Rules {
	r := rules(settings)
	r.EveryReturnFails = r.CountsReturns && c.EveryReturnFails
	if c.Clustered && durable {
		r.AfterSync, r.SyncHoldsExpiry = true, true
	}
	if !settings.ConsumerTimeout.OK && settings.Type != policy.Stream {
		r.AckTimeout = max(0, c.ConsumerTimeout.Milliseconds())
	}
	return r
}

// tellOverruns tells operators of policies that were not applied, for their patterns took too long to match. The topology
// may be read.
func (h *Host) tellOverruns() {
	for _, o := range h.Topology.Policies.Overruns() {
		h.of.cfg.Logger.Warn("policy not applied: its pattern takes too long to match this name",
			"policy", o.Policy, "operator", o.Operator, "name", o.Name, "vhost", h.Name)
	}
}

// settingsOf returns what a queue's arguments ask for.
func (h *Host) settingsOf(d *queue.Declaration) policy.Settings {
	return policy.ParseStored(Facts(h.Name, d), d.Arguments)
}

// defaultSegmentBytes is the default of x-stream-max-segment-size-bytes, the unit in which a stream is truncated.
const defaultSegmentBytes = 500_000_000

// quorumMaxPriority is the highest priority of messages in a quorum queue (PRIO-03).
const quorumMaxPriority = 31

// maxRetry bounds the least wait of a returned message, in milliseconds: ten years, that its multiples can be
// reckoned with.
const maxRetry = 10 * 365 * 24 * 3600 * 1000

// rules are the settings as a queue understands them.
func rules(s *policy.Settings) queue.Rules {
	r := queue.NoRules
	if s.MessageTTL.OK {
		r.TTL = s.MessageTTL.Value.Milliseconds()
	}
	if s.Expires.OK {
		r.Expires = s.Expires.Value.Milliseconds()
	}
	r.HistoryTime = s.HistoryTime.Value.Milliseconds()
	r.MaxLength, r.MaxBytes = s.MaxLength, s.MaxLengthBytes
	r.Rejects = s.Overflow.Value == policy.RejectPublish || s.Overflow.Value == policy.RejectPublishDLX
	r.DropsLowest = s.Overflow.Value == policy.DropLowestPriority
	r.LettersRejected = s.Overflow.Value == policy.RejectPublishDLX
	r.DeadLetters, r.LettersOnDelete = s.DeadLetterExchange.OK, s.DeadLetterOnDelete
	r.DeadLetterExchange = router.CleanName(s.DeadLetterExchange.Value)
	r.DeadLetterKey, r.DeadLetterKeySet = s.DeadLetterRoutingKey.Value, s.DeadLetterRoutingKey.OK
	r.Deduplication = deduplicationRules(&s.Deduplication)
	r.SingleActive = s.SingleActiveConsumer
	r.AfterSync = s.DeliverAfterSync
	r.MinPriority, r.MaxPriority = s.MinPriority, s.MaxPriority
	r.AckTimeout = s.ConsumerTimeout.Value.Milliseconds()
	if s.Type == policy.Stream {
		r.MaxAge, r.SegmentBytes = s.MaxAge.Value.Milliseconds(), defaultSegmentBytes
		if s.MaxSegmentBytes.OK {
			r.SegmentBytes = s.MaxSegmentBytes.Value
		}
		if s.LocalBytes.OK {
			r.LocalBytes = s.LocalBytes.Value
		}
		if r.MaxAge > 0 || s.LocalBytes.OK {
			r.MaxLength = math.MaxInt64 // each new message schedules a queue that has a limit
		}
	}
	if s.Type == policy.Quorum || s.DeliveryLimit.OK {
		r.CountsReturns, r.DeliveryLimit = true, s.DeliveryLimit.Value
	}
	if s.Type == policy.Quorum {
		r.MaxPriority = quorumMaxPriority
		// DLX-11; a queue that gives up its oldest cannot insist.
		r.LettersAtLeastOnce = s.DeadLetterStrategy.Value == policy.AtLeastOnce && r.Rejects
	}
	setRetries(&r, s)
	if r.DefaultLimit = s.Type == policy.Quorum && !s.DeliveryLimit.OK; r.DefaultLimit && !r.DeadLetters && r.RetryDelays == "" {
		r.DeliveryLimit = policy.NoLimit // the message has nowhere to go, so it backs off instead
	}
	if r.Groups, r.KeyHeader = s.MessageGroups.Value, s.LastValueKey.Value; r.Groups {
		r.KeyHeader = cmp.Or(s.GroupHeader.Value, message.HeaderGroupID)
	}
	return r
}

// setRetries sets the rules by which requeued and rejected messages wait.
func setRetries(r *queue.Rules, s *policy.Settings) {
	retry := s.DelayedRetry.Value
	r.RetryFailed = retry == policy.RetryAll || retry == policy.RetryFailed
	r.RetryReturned = retry == policy.RetryAll || retry == policy.RetryReturned
	r.RetryMin = min(s.DelayedRetryMin.Value.Milliseconds(), maxRetry)
	r.RetryMax = cmp.Or(s.DelayedRetryMax.Value.Milliseconds(), r.RetryMin)
	r.BacksOff = true
	r.CountsReturns = r.CountsReturns || retry != policy.RetryDisabled // the wait grows with the count
	if s.RetryDelays.OK {
		steps, _ := policy.ParseDelays(s.RetryDelays.Value) // checked when it was set
		ms := make([]int64, len(steps))
		for i, step := range steps {
			ms[i] = step.Milliseconds()
		}
		r.RetryDelays = queue.MakeDelays(ms)
	}
}

// GeneratedPrefix begins the names that the broker makes, unless the declaration says another (QUEUE-03).
const GeneratedPrefix = "amq.gen-"

// isGenerated tells names that the broker made before its log said so.
func isGenerated(name string) bool {
	return len(name) == len(GeneratedPrefix)+22 && strings.HasPrefix(name, GeneratedPrefix)
}
