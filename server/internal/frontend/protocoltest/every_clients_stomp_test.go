package protocoltest_test

import (
	"net"
	"strconv"

	"github.com/millrace-mq/millrace/internal/dev/stomptest"
	"github.com/millrace-mq/millrace/server"
)

// stompProtocol is STOMP 1.2, with a receipt for each SEND.
type stompProtocol struct{}

func (stompProtocol) addresses(s *server.Server) (plain, secure, web []net.Addr) {
	return s.STOMPAddrs(false), s.STOMPAddrs(true), s.STOMPWebSocketAddrs(false)
}

func (stompProtocol) subprotocol() string { return "v12.stomp" }

func (stompProtocol) closeReasons() (stalled, shutdown string) {
	return "Malformed frame", "connection_forced"
}

func (stompProtocol) closesWindow() bool { return false }

func (stompProtocol) login(string) [][]byte {
	return [][]byte{stomptest.Connect("guest", "guest", "/")}
}

func (stompProtocol) subscribe(prefetch int) [][]byte {
	return [][]byte{stomptest.Encode("SUBSCRIBE", "", "destination", "/topic/"+topic, "id", subscriberID, "durable", "true", "auto-delete", "false",
		"ack", "client-individual", "prefetch-count", strconv.Itoa(prefetch), "receipt", "r")}
}

func (stompProtocol) publish(n int, body string) []byte {
	return stomptest.Encode("SEND", body, "destination", "/topic/"+topic, "persistent", "true", "receipt", strconv.Itoa(n))
}

func (stompProtocol) ack(d delivery, _ int) []byte { return stomptest.Encode("ACK", "", "id", d.id) }

func (stompProtocol) read(c *anyClient) error {
	f, err := c.stomp.Next()
	if err != nil {
		return err
	}
	switch n, _ := strconv.ParseInt(f.Headers["receipt-id"], 10, 64); {
	case f.Command == "ERROR":
		c.reason = f.Headers["message"]
	case f.Command == "MESSAGE":
		c.deliveries <- delivery{id: f.Headers["ack"], body: f.Body}
	case n > 0:
		c.confirm(n)
	default:
		c.replies <- struct{}{}
	}
	return nil
}
