package protocoltest_test

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/stomptest"
	"github.com/millrace-mq/millrace/server/rig"
)

type stompClient struct {
	*stomptest.Conn
	t *testing.T
}

func startSTOMP(t *testing.T) *rig.Server {
	t.Parallel()
	return rig.Start(t, rig.Options{})
}

func dialSTOMP(t *testing.T, s *rig.Server) stompClient {
	socket, err := net.Dial("tcp", s.STOMPAddrs(false)[0].String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { socket.Close() })
	c := stompClient{stomptest.New(socket, time.Minute), t}
	c.must(c.LogIn("guest", "guest", "/"))
	return c
}

func (c stompClient) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// do sends a frame that is written as "COMMAND name=value…", and waits for its receipt.
func (c stompClient) do(line string) {
	c.t.Helper()
	c.must(c.Ask(encodeSTOMP(line+" receipt=r", "")))
}

func encodeSTOMP(line, body string) []byte {
	words := strings.Fields(strings.ReplaceAll(line, "=", " "))
	return stomptest.Encode(words[0], body, words[1:]...)
}

func (c stompClient) send(to string, bodies ...string) {
	c.t.Helper()
	for _, body := range bodies {
		c.must(c.Call("SEND", body, "destination", to, "persistent", "true"))
	}
}

// want expects these messages, and returns the headers of the last.
func (c stompClient) want(bodies ...string) (headers map[string]string) {
	c.t.Helper()
	for _, body := range bodies {
		f, err := c.Receive()
		c.must(err)
		if f.Body != body {
			c.t.Fatalf("got %q, want %q", f.Body, body)
		}
		headers = f.Headers
	}
	return headers
}

func TestHeadersAndBodiesStayAsTheyWereSent(t *testing.T) {
	c := dialSTOMP(t, startSTOMP(t))
	const body, name, value = "a\x00\xffb", "na:me", "line\nreceipt:x\\c\r é"
	c.must(c.Call("SEND", body, "destination", "/queue/a%2Fb", name, value, "subscription", "forged", "priority", "3", "correlation-id", "17"))
	c.do("SUBSCRIBE id=s destination=/amq/queue/a%2Fb")
	got := c.want(body)
	for name, want := range map[string]string{name: value, "subscription": "s", "priority": "3", "correlation-id": "17", "destination": "/queue/a%2Fb", "receipt": ""} {
		if got[name] != want {
			t.Errorf("%s is %q, want %q", name, got[name], want)
		}
	}
}

func TestCumulativeAckCoversOnlyItsSubscription(t *testing.T) {
	s := startSTOMP(t)
	c := dialSTOMP(t, s)
	c.do("SUBSCRIBE id=a destination=/queue/a ack=client")
	c.do("SUBSCRIBE id=b destination=/queue/b ack=client")
	c.send("/queue/a", "a1")
	c.send("/queue/b", "b1", "b2", "b3")
	c.do("ACK id=" + c.want("a1", "b1", "b2")["ack"])
	c.do("DISCONNECT")
	c = dialSTOMP(t, s.Restart(t))
	c.do("SUBSCRIBE id=a destination=/queue/a")
	c.want("a1")
	c.do("SUBSCRIBE id=b destination=/queue/b")
	c.want("b3")
}

func TestDurableSubscriptionKeepsMessagesUntilItIsDeleted(t *testing.T) {
	s := startSTOMP(t)
	const subscribe = "SUBSCRIBE id=s destination=/topic/news.* durable=true auto-delete=false"
	dialSTOMP(t, s).do(subscribe)
	c := dialSTOMP(t, s.Restart(t))
	c.send("/topic/news.sport", "kept")
	c.do(subscribe)
	c.want("kept")
	c.do("UN" + subscribe)
	c.send("/topic/news.sport", "unwanted")
	c.do(subscribe)
	c.send("/topic/news.sport", "new")
	c.want("new")
}

func TestReplyComesThroughATemporaryQueue(t *testing.T) {
	s := startSTOMP(t)
	asker, service := dialSTOMP(t, s), dialSTOMP(t, s)
	service.do("SUBSCRIBE id=s destination=/queue/requests")
	asker.do("SEND destination=/queue/requests reply-to=/temp-queue/answers")
	service.send(service.want("")["reply-to"], "answer")
	asker.want("answer")
}

func TestTransactionTakesEffectOnlyWhenCommitted(t *testing.T) {
	s := startSTOMP(t)
	c := dialSTOMP(t, s)
	c.send("/queue/in", "ABORT", "COMMIT", "last")
	c.do("SUBSCRIBE id=s destination=/queue/in ack=client-individual")
	for _, end := range []string{"ABORT", "COMMIT"} {
		c.do("BEGIN transaction=t")
		c.do("ACK transaction=t id=" + c.want(end)["ack"])
		c.must(c.Ask(slices.Concat(encodeSTOMP("SEND transaction=t destination=/queue/out", end), encodeSTOMP(end+" transaction=t receipt=r", ""))))
	}
	c.do("DISCONNECT")
	c = dialSTOMP(t, s)
	c.do("SUBSCRIBE id=in destination=/queue/in")
	c.want("ABORT", "last")
	c.do("SUBSCRIBE id=out destination=/queue/out")
	c.want("COMMIT")
}

func TestRefusedMessageGetsAnErrorAfterTheEarlierReceipts(t *testing.T) {
	s := startSTOMP(t)
	s.API().Call(t, "PUT", "/api/queues/%2F/q", map[string]any{"durable": true, "arguments": map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"}}, nil)
	c := dialSTOMP(t, s)
	const send = "SEND destination=/queue/q persistent=true receipt="
	c.must(c.Ask(slices.Concat(encodeSTOMP(send+"1", ""), encodeSTOMP(send+"2", ""), encodeSTOMP(send+"3", ""))))
	if f, ok := errors.AsType[*stomptest.Frame](c.Ask(nil)); !ok || f.Headers["receipt-id"] != "2" || !strings.Contains(f.Body, "full") {
		t.Errorf("got %v, want a refusal of the second message", f)
	}
}

// One sync releases many receipts. With long ids, such a run bypasses the connection's buffers.
func TestLongAndShortRunsOfReceiptsArriveInOrder(t *testing.T) {
	c := dialSTOMP(t, startSTOMP(t))
	for round, size := range []int{1, 20_000, 1, 20_000, 20_000, 1} {
		var frames []byte
		ids := make([]string, 200)
		for i := range ids {
			ids[i] = fmt.Sprint(round, "-", i, "-", strings.Repeat("x", size))
			frames = append(frames, encodeSTOMP("SEND destination=/queue/q persistent=true receipt="+ids[i], "")...)
		}
		sent := make(chan error, 1)
		go func() { _, err := c.Write(frames); sent <- err }()
		for _, id := range ids {
			f, err := c.Next()
			c.must(err)
			if got := f.Headers["receipt-id"]; f.Command != "RECEIPT" || got != id {
				t.Fatalf("got %s %.20q, want the receipt %.20q", f.Command, got, id)
			}
		}
		c.must(<-sent)
	}
}

func TestBadFrameGetsAClearError(t *testing.T) {
	s := startSTOMP(t)
	for frame, want := range map[string]string{
		"SEND\nx:" + strings.Repeat("x", 70<<10):                    "65536",
		"SEND\n" + strings.Repeat("x:y\n", 300) + "\n\x00":          "256",
		"SEND\ndestination:q\ncontent-length:9999999999\n\n":        "Malformed",
		"SEND\ndestination:/nowhere/q\n\n\x00":                      "Unknown destination",
		"SEND\ndestination:/exchange/missing\n\n\x00":               "not_found",
		"SEND\ndestination:q\npriority:high\n\n\x00":                "priority",
		"SUBSCRIBE\ndestination:/queue/n\nx-max-length:few\n\n\x00": "x-max-length",
		"ACK\nid:session-other@@1\n\n\x00":                          "no message of this connection",
		"DANCE\n\n\x00":                                             "Bad command",
	} {
		if err := dialSTOMP(t, s).Ask([]byte(frame)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.50q: got %v, want %q", frame, err, want)
		}
	}
}

func TestOnlyTheSlashIsDecodedInADestination(t *testing.T) {
	s := startSTOMP(t)
	c := dialSTOMP(t, s)
	for _, name := range []string{"a%40b", "a%2fb", "a%25b", "100%"} {
		s.API().Call(t, "PUT", "/api/queues/%2F/"+url.PathEscape(name+"/c"), map[string]any{"durable": true}, nil)
		c.do("SUBSCRIBE id=" + name + " destination=/amq/queue/" + name + "%2Fc")
		c.send("/queue/"+name+"%2Fc", name)
		c.want(name)
	}
}
