package conservation

import (
	"regexp"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// settingsFor lists the policy keys that ask for a removal. With "x-" before them they are queue arguments.
var settingsFor = map[Fate][]string{
	Rejection:   {"delivery-limit"},
	Expiry:      {"message-ttl", "max-age"},
	Overflow:    {"max-length", "max-length-bytes"},
	Replacement: {"last-value-key"},
	Deletion:    {"expires"},
}

// policy is a policy that a user has set at some time. It still counts after its deletion, because removals are logged in the background.
type policy struct {
	since      segment.LSN
	vhost      uint32
	pattern    *regexp.Regexp
	definition amqp.Table
}

type policies []policy

// apply adds the policy that a topology record sets, if any.
func (p *policies) apply(r segment.Record) error {
	change, err := amqp.RawTable(r.Payload()).Decode()
	if err != nil || change["op"] != schema.PutPolicy {
		return err
	}
	table, _ := change["policy"].(amqp.Table)
	f := &schema.Fields{Table: table}
	pattern, err := regexp.Compile(f.Text("pattern"))
	if err != nil {
		return err
	}
	*p = append(*p, policy{r.LSN(), r.VHost(), pattern, schema.Field[amqp.Table](f, "definition")})
	return f.Err
}

// askFor reports whether a queue's declaration or an earlier policy asks for a removal.
func (p policies) askFor(removal Fate, q *history.Queue, at segment.LSN) bool {
	if removal == Deletion && (q.AutoDelete || q.Exclusive) {
		return true
	}
	return slices.ContainsFunc(settingsFor[removal], func(key string) bool {
		return q.Arguments["x-"+key] != nil || slices.ContainsFunc(p, func(p policy) bool {
			return p.since < at && p.vhost == q.VHost && p.definition[key] != nil && p.pattern.MatchString(q.Name)
		})
	})
}
