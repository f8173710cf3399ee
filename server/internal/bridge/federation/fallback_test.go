package federation_test

import (
	"bytes"
	"io"
	"net"
	"net/url"
	"testing"

	"github.com/millrace-mq/millrace/router"
)

// withoutPlugin returns an address at which a node seems to lack the exchange type of federation.
func withoutPlugin(n *node) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	n.Must(err)
	n.T.Cleanup(func() { listener.Close() })
	go func() {
		for {
			link, err := listener.Accept()
			if err != nil {
				return
			}
			go relay(link, n.AMQP)
		}
	}()
	return listener.Addr().String()
}

func relay(link net.Conn, address string) {
	defer link.Close()
	upstream, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer upstream.Close()
		_, _ = io.Copy(misspeller{upstream}, link) // until either side hangs up
	}()
	_, _ = io.Copy(link, upstream)
}

// misspeller changes the type's name. A declaration is small and waits for its answer, so it comes in one piece.
type misspeller struct{ to io.Writer }

func (m misspeller) Write(p []byte) (int, error) {
	name := []byte(router.FederationUpstream)
	return m.to.Write(bytes.ReplaceAll(p, name, bytes.ToUpper(name)))
}

func TestTheLinkStopsLoopsIfTheUpstreamLacksTheExchangeType(t *testing.T) {
	t.Parallel()
	up, down := startNode(t, "up"), startNode(t, "down")
	for n, other := range map[*node]*node{up: down, down: up} {
		n.federate("topic", nil)
		n.subscribe("q", "k")
		n.upstream("u", withoutPlugin(other), object{"max-hops": 5})
	}
	up.wantBound("down B k")
	down.wantBound("up B k")
	var internal struct{ Type string }
	up.API().Call(t, "GET", "/api/exchanges/%2F/"+url.PathEscape("federation: x -> down B"), nil, &internal)
	if internal.Type != router.Fanout {
		t.Errorf("the internal exchange has the type %q", internal.Type)
	}

	up.publish("k", "1")
	down.wantOnly("q", "1")
	down.publish("k", "2") // it follows the first message, which is on its way back
	up.wantOnly("q", "1", "2")
}
