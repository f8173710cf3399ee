package federation

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A link tells its upstream the selectors of the idle consumers, so a message moves only towards a consumer that wants it. It also passes
// on those of links from further downstream, so that a message can travel around a ring. Each selector lists the queues that know of it,
// and is not passed to those. So none circles after its consumer has gone, and brokers that all federate each other pass on nothing.

// queueID returns a short name for a queue that all brokers agree on. Its last character is in no other position.
func queueID(cluster, vhost, name string) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q%q", cluster, vhost, name))
	return base64.RawStdEncoding.EncodeToString(sum[:6]) + "."
}

// The fields of a message that can change when it crosses a link. A selector that reads one may decide differently at the upstream.
var (
	changingHeaders    = []string{trail.Header, originalExchange, originalKey, originalCopies, "CC"}
	changingProperties = []selector.Property{selector.Exchange, selector.RoutingKey, selector.UserID, selector.DeliveryCount}
)

// untravelled stands in for selectors that the upstream cannot test. It matches each message at most once, so none goes back and forth.
var untravelled = amqp.Table{"x-selector": `"` + trail.Header + `" IS NULL`}

// requester turns a queue's demand into requests to one upstream. It is immutable.
type requester struct {
	here, there string // see queueID
	selects     bool   // the upstream has amqp.BridgeProperty
	renames     bool   // the two queues have different names
	room        int    // for selectors, in bytes
}

// request is what a link asks of its upstream. The zero value asks for nothing.
type request struct {
	wants  map[string]amqp.Table // by their printed form
	strict bool                  // the queue has no room for other messages
	size   int                   // of wants, in bytes
}

// add adds a selector unless the request would be larger than room bytes, and reports whether the request has it.
func (r *request) add(w policy.Want, room int) bool {
	const head = 5 // a table's type and size
	t := w.Table()
	key, size := fmt.Sprintf("%q", t), head+len(t.Raw())
	if r.wants[key] == nil && r.size+size <= room {
		r.wants[key], r.size = t, r.size+size
	}
	return r.wants[key] != nil
}

// covers reports whether r asks for all that o does.
func (r *request) covers(o *request) bool {
	for key := range o.wants {
		if r.wants[key] == nil {
			return false
		}
	}
	return r.strict == o.strict
}

// request returns the request for a demand. bounces says that a message has gone back and forth.
func (r requester) request(d *queue.Demand, bounces bool) request {
	const spare = 256 // bytes beyond room, for the one selector that must always fit
	if !d.Exists() || d.Crowded && !r.selects {
		return request{}
	}
	asked := request{wants: map[string]amqp.Table{}, strict: d.Crowded}
	knownTo := r.here + strings.Join(d.Upstreams, "")
	if len(knownTo) > spare/2 {
		knownTo = r.here + r.there
	}
	if d.Any || !r.selects {
		all := policy.Want{KnownTo: knownTo}
		if bounces && !d.Any { // an older Millrace takes back what no selector wants
			all.Filters = untravelled
		}
		asked.add(all, r.room+spare)
		return asked
	}
	complete := true
	for _, c := range d.Consumers {
		if c.Federates {
			for _, w := range policy.ParseWants(c.Arguments[amqp.DemandArgument]) {
				if !strings.Contains(w.KnownTo, r.there) {
					w.KnownTo += knownTo
					complete = asked.add(w, r.room) && complete
				}
			}
			continue
		}
		s, _ := c.Selector.(*selector.Selector)
		if s.Reads(changingHeaders, changingProperties) {
			// After its first link only a new routing key changes a message, so the selector is still good for those that have travelled.
			if complete = false; d.Crowded || r.renames {
				continue
			}
		}
		complete = asked.add(policy.Want{Filters: policy.Filters(c.Arguments), KnownTo: knownTo}, r.room) && complete
	}
	if !complete && !d.Crowded {
		asked.add(policy.Want{Filters: untravelled, KnownTo: knownTo}, r.room+spare)
	}
	return asked
}

// arguments returns the arguments of basic.consume for a request.
func (r requester) arguments(asked *request) amqp.Table {
	var wants []any
	for _, key := range slices.Sorted(maps.Keys(asked.wants)) {
		if !r.selects { // there is only one
			return policy.Filters(asked.wants[key])
		}
		wants = append(wants, asked.wants[key])
	}
	return amqp.Table{amqp.DemandArgument: wants, amqp.StrictDemandArgument: asked.strict}
}
