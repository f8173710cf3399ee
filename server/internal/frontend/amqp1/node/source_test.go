package node

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
)

func TestSourcesSayHowTheyDistribute(t *testing.T) {
	f := start(t)
	p := f.connect("app")
	for _, kind := range []string{"classic", "quorum", "stream"} {
		p.declare(topology.QueueDeclaration{Name: kind, Durable: true, Arguments: amqp.Table{"x-queue-type": kind}})
		for _, mode := range []wire.Symbol{"", modeMove, modeCopy} {
			s, err := p.OpenSource(&wire.Attach{Source: &wire.Source{Terminus: terminus(kind, capQueue, capShared), DistributionMode: mode}}, nil)
			f.must(err)
			want := modeMove
			if mode == modeCopy || kind == "stream" {
				want = modeCopy
			}
			f.equal(kind+" "+string(mode),
				[]any{s.Queue, s.Quorum, s.Stream, s.Browse, s.Terminus.DistributionMode, s.Terminus.Capabilities},
				[]any{kind, kind == "quorum", kind == "stream", mode == modeCopy && kind != "stream", want, []wire.Symbol{capQueue, capSelector}})
		}
	}
}

func TestSourcesAreCheckedAtAttach(t *testing.T) {
	f := start(t)
	f.permit("ann", ".*", ".*", "^own")
	p := f.connectAs("ann", "app")
	f.refused(errorOf(p.trySource("in", terminus("/queues/own"))), wire.NotFound, "no queue 'own'")
	f.refused(errorOf(p.trySource("in", terminus("other"))), wire.UnauthorizedAccess, "read access to queue 'other'")
	f.refused(errorOf(p.trySource("in", dynamic())), wire.UnauthorizedAccess, "read access to queue 'amq.dyn-")
	f.refused(errorOf(p.trySource("in", terminus(""))), wire.InvalidField, "needs an address")
	f.refused(errorOf(p.trySource("in", terminus("/queue"))), wire.InvalidField, "must name a queue")
	f.refused(errorOf(p.trySource("in", wire.Terminus{Address: "own", Dynamic: true})), wire.InvalidField, "must not have an address")
	f.refused(errorOf(p.trySource("in", dynamic("other"))), wire.NotImplemented, "temporary-queue")
	f.refused(errorOf(p.attach(&wire.Attach{Source: &wire.Source{Terminus: terminus("own"), DistributionMode: "peek"}})), wire.InvalidField, "move or copy")
	f.hasQueues()
}

func TestATemporaryQueueEndsWithItsLink(t *testing.T) {
	f := start(t)
	p, other := f.connect("a/b"), f.connect("other")
	in, out := p.source("in", dynamic()), p.target(dynamic(capTemporaryQueue))
	long := p.source(strings.Repeat("n", 150), dynamic())
	f.must(long.detach(true))
	f.equal("length of a long link's queue name", len(long.Queue), len(dynamicPrefix)+22)
	f.hasQueues("amq.dyn-a/b-in-", "amq.dyn-a/b-out-")
	f.equal("answer", []any{in.Terminus.Address, in.Terminus.Dynamic, in.Terminus.ExpiryPolicy}, []any{QueueAddress(in.Queue), true, wire.Symbol("link-detach")})

	p.source("second", terminus(out.Terminus.Address, capTemporaryQueue))
	f.refused(errorOf(other.trySource("in", terminus(out.Terminus.Address))), wire.ResourceLocked, "")
	replier := other.target(terminus(out.Terminus.Address))
	out.Close()
	f.equal("errors of the creator and of another publisher", []int{len(out.gone), len(replier.gone)}, []int{0, 1})
	f.hasQueues("amq.dyn-a/b-in-")
	f.crash()
	f.hasQueues()
}

func TestATemporaryTopicEndsWithItsLink(t *testing.T) {
	f := start(t)
	p := f.connect("a.#.b")
	creator := p.target(dynamic(capTemporaryTopic))
	address := creator.Terminus.Address
	key, ok := strings.CutPrefix(address, "/exchanges/amq.topic/")
	if !ok || len(key) != len(dynamicPrefix)+22 || address == p.target(dynamic(capTemporaryTopic)).Terminus.Address {
		t.Fatalf("address %q", address)
	}
	f.hasQueues()
	subscriber, left := p.source("a", terminus(address, capTemporaryTopic)), p.source("b", terminus(address))
	f.must(left.detach(true))
	f.equal("routed", p.publish(topicExchange, key, nil), true)
	creator.Close()
	f.equal("errors", []int{len(subscriber.gone), len(left.gone)}, []int{1, 0})
	f.refused(subscriber.gone[0], wire.ResourceDeleted, key)
	f.must(subscriber.detach(false))
	f.refused(errorOf(p.trySource("a", terminus(address))), wire.NotFound, "no temporary topic")
	f.hasQueues()
}
