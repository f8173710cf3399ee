package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/stomptest"
)

var withSTOMP = []string{"--stomp", "127.0.0.1:0"}

func dialSTOMP(t *testing.T, b *brokertest.Broker, vhost string) *stomptest.Conn {
	socket, err := net.Dial("tcp", b.STOMPAddress(t))
	check(t, err)
	t.Cleanup(func() { socket.Close() })
	c := stomptest.New(socket, brokertest.Timeout)
	check(t, c.LogIn("guest", "guest", vhost))
	return c
}

func TestSmokeSTOMPMessageSurvivesAKill(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), withSTOMP...)
	check(t, dialSTOMP(t, b, "/").Call("SEND", "kept", "destination", "/queue/q", "persistent", "true"))
	b.Kill()
	brokertest.Start(t, b.Dir).Connect(t).WantBodies("q", "kept")
}

func TestSTOMPReachesEachGroupThroughEveryNode(t *testing.T) {
	t.Parallel()
	c := brokertest.StartGroups(t, 3, 2, append([]string{"--cluster-election-timeout", "2s"}, withSTOMP...)...)
	untilAnswered(t, c.Nodes[0], http.MethodPut, "/api/vhosts/shop", map[string]int{"group": 1}, nil)
	untilAnswered(t, c.Nodes[0], http.MethodPut, "/api/permissions/shop/guest", fullAccess, nil)
	for _, vhost := range []string{"/", "shop"} {
		for i, n := range c.Nodes {
			subscriber := dialSTOMP(t, c.Nodes[(i+1)%3].Broker, vhost)
			check(t, subscriber.Call("SUBSCRIBE", "", "destination", "/topic/news", "id", "s"))
			check(t, dialSTOMP(t, n.Broker, vhost).Call("SEND", n.Name, "destination", "/topic/news"))
			if m, err := subscriber.Receive(); err != nil || m.Body != n.Name {
				t.Errorf("in %s through node %s: got %v, %v", vhost, n.Name, m, err)
			}
		}
	}
}

// stompPage sends what it receives from the queue "in" to the queue "out".
const stompPage = `<script>
const socket = new WebSocket("ws://%s/ws", ["v12.stomp"]);
socket.onopen = () => socket.send("CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest\n\n\0");
socket.onmessage = ({ data }) => socket.send(data.startsWith("CONNECTED")
  ? "SUBSCRIBE\nid:0\ndestination:/queue/in\n\n\0"
  : "SEND\ndestination:/queue/out\n\npage got " + data.split("\n\n")[1]);
</script>`

func TestBrowserReceivesOverSTOMP(t *testing.T) {
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("chromium is not installed")
	}
	web := brokertest.FreeAddress(t, "127.0.0.1")
	c := dialSTOMP(t, brokertest.Start(t, t.TempDir(), append([]string{"--stomp-ws", web}, withSTOMP...)...), "/")
	check(t, c.Call("SEND", "grüße", "destination", "/queue/in"))
	check(t, c.Call("SUBSCRIBE", "", "destination", "/queue/out", "id", "s"))
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, stompPage, web) }))
	t.Cleanup(site.Close)
	browser := exec.Command("chromium", "--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking",
		"--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--user-data-dir="+t.TempDir(), site.URL)
	p := brokertest.StartProcess(t, browser)
	defer p.Wait(brokertest.Timeout)
	defer p.Signal(syscall.SIGTERM) // a kill would leave its children writing to the folder
	if m, err := c.Receive(); err != nil || m.Body != "page got grüße" {
		t.Errorf("got %v, %v", m, err)
	}
}

func TestWebSocketMessageIsTextExactlyIfItIsUTF8(t *testing.T) {
	t.Parallel()
	web := brokertest.FreeAddress(t, "127.0.0.1")
	c := dialSTOMP(t, brokertest.Start(t, t.TempDir(), append([]string{"--stomp-ws", web}, withSTOMP...)...), "/")
	ctx, cancel := context.WithTimeout(t.Context(), brokertest.Timeout)
	defer cancel()
	page, _, err := websocket.Dial(ctx, "ws://"+web, &websocket.DialOptions{HTTPClient: apitest.Unpooled})
	check(t, err)
	defer page.CloseNow()
	page.SetReadLimit(-1)
	subscribe := stomptest.Encode("SUBSCRIBE", "", "destination", "/queue/q", "id", "s")
	check(t, page.Write(ctx, websocket.MessageText, append(stomptest.Connect("guest", "guest", "/"), subscribe...)))
	_, _, err = page.Read(ctx)
	check(t, err)
	for _, letters := range []int{10, 128<<10 - 30, 2 << 20} {
		for end, want := range map[string]websocket.MessageType{"": websocket.MessageText, "\xff": websocket.MessageBinary} {
			body := strings.Repeat("ü", letters) + end
			check(t, c.Call("SEND", body, "destination", "/queue/q"))
			kind, frame, err := page.Read(ctx)
			check(t, err)
			head, rest, _ := strings.Cut(string(frame), "\n\n")
			if kind != want || rest != body+"\x00" || !strings.Contains(head+"\n", fmt.Sprintf("\ncontent-length:%d\n", len(body))) {
				t.Errorf("%d bytes arrive as %v with %q, want %v", len(body), kind, head, want)
			}
		}
	}
}
