package relay

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// eventTimeout is how long a test waits for what must come.
const eventTimeout = time.Minute

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, event <-chan struct{}) {
	t.Helper()
	select {
	case <-event:
	case <-time.After(eventTimeout):
		t.Fatal("timeout while waiting for " + what)
	}
}

// sampleClients returns clients without TLS, without a certificate, and with one that is verified or not.
func sampleClients(t testing.TB) (all []Client) {
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "ann"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	check(t, err)
	certificate, err := x509.ParseCertificate(der)
	check(t, err)
	chain := []*x509.Certificate{certificate}
	for i, state := range []*tls.ConnectionState{nil, {}, {PeerCertificates: chain}, {PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}} {
		c := Client{Protocol: MQTT, AskedForCertificate: i > 1}
		c.Peer, c.Local, c.Source, c.Loopback = "192.0.2.7:4711", "192.0.2.1:1883", "192.0.2.2:80", i == 0
		if c.TLS = state; state != nil {
			state.Version, state.CipherSuite, state.HandshakeComplete = tls.VersionTLS13, tls.TLS_AES_128_GCM_SHA256, true
		}
		all = append(all, c)
	}
	return all
}

func TestThePreambleCarriesAClientAndNothingMore(t *testing.T) {
	for _, sent := range sampleClients(t) {
		stream := bytes.NewBuffer(append(sent.preamble(), "rest"...))
		if got, err := ReadPreamble(stream); err != nil || !reflect.DeepEqual(got, sent) || stream.String() != "rest" {
			t.Errorf("sent %+v, got %+v, %v, followed by %q", sent, got, err, stream)
		}
	}
}

func TestBadPreamblesAreRefused(t *testing.T) {
	framed := func(text string) string { return string(binary.BigEndian.AppendUint32(nil, uint32(len(text)))) + text }
	for preamble, want := range map[string]string{
		"AMQP\x00\x00\x09\x01":            "the limit is",
		framed(`{"protocol":"amqp"}`)[:9]: "unexpected EOF",
		framed(`[]`):                      "description of a client",
		framed(`{"protocol":"operator"}`): "unknown protocol",

		framed(`{"protocol":"amqp","tls":{"certificate":"AAAA","verified":true}}`): "certificate of a client",
	} {
		if _, err := ReadPreamble(strings.NewReader(preamble)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", preamble, err, want)
		}
	}
}

func FuzzPreamble(f *testing.F) {
	for _, c := range sampleClients(f) {
		f.Add(c.preamble())
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		first, err := ReadPreamble(bytes.NewReader(data))
		if err != nil {
			return
		}
		if again, err := decode(first.encode()); err != nil || !reflect.DeepEqual(again, first) {
			t.Errorf("%+v became %+v, %v", first, again, err)
		}
	})
}

// socketPair returns both ends of a TCP connection.
func socketPair(t *testing.T) (near, far *net.TCPConn) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	defer l.Close()
	near, err = net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	check(t, err)
	far, err = l.AcceptTCP()
	check(t, err)
	far.SetDeadline(time.Now().Add(eventTimeout))
	t.Cleanup(func() { near.Close(); far.Close() })
	return near, far
}

func newRelay(t *testing.T, dial func(context.Context, string) (net.Conn, error)) *Relay {
	r := New(Config{DialClient: dial, DialHTTP: dial, Logger: slog.New(slog.DiscardHandler)})
	t.Cleanup(r.Close)
	return r
}

// linked is a link with the far ends of its two connections.
type linked struct {
	client          *net.TCPConn
	leader          *stream
	changed, copied chan struct{}
}

// relayToHost returns a relay whose leader passes each client to serve, after its preamble.
func relayToHost(t *testing.T, serve func(*stream)) *Relay {
	near, far := socketPair(t)
	go Host{Unread: new(Unread), StopInterrupted: func() {}, Serve: func(conn net.Conn) {
		if _, err := ReadPreamble(conn); err != nil {
			t.Error(err)
		}
		serve(conn.(*stream))
	}}.ServeShared(far)
	return newRelay(t, func(context.Context, string) (net.Conn, error) { return near, nil })
}

func newLinked(t *testing.T) *linked {
	toClient, client := socketPair(t)
	served := make(chan *stream, 1)
	r := relayToHost(t, func(s *stream) {
		Welcome(s)
		served <- s
	})
	l := &linked{client: client, changed: make(chan struct{}), copied: make(chan struct{})}
	link, err := r.Connect(t.Context(), Leader{Name: "a", Changed: l.changed}, Client{Protocol: AMQP})
	check(t, err)
	l.leader = <-served
	go func() {
		defer close(l.copied)
		link.Copy(toClient)
	}()
	return l
}

// fill writes until the receiver pushes back.
func fill(t *testing.T, conn net.Conn) {
	chunk := make([]byte, 1<<20)
	for range 1 << 10 {
		conn.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
		if n, err := conn.Write(chunk); n == 0 && errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
	t.Fatal("the relay has taken 1 GiB that nobody reads")
}

func TestALinkPassesOnAllBytesAndEachEnd(t *testing.T) {
	t.Parallel()
	l, sent := newLinked(t), make([]byte, 3<<20)
	rand.Read(sent)
	type end interface {
		io.ReadWriter
		CloseWrite() error
	}
	for _, way := range [][2]end{{l.client, l.leader}, {l.leader, l.client}} {
		go func() {
			way[0].Write(sent)
			way[0].CloseWrite()
		}()
		if got, err := io.ReadAll(way[1]); err != nil || !bytes.Equal(got, sent) {
			t.Fatalf("got %d of %d bytes, %v", len(got), len(sent), err)
		}
	}
	await(t, "the end of the link", l.copied)
}

func TestAChangeOfLeaderEndsABlockedLink(t *testing.T) {
	t.Parallel()
	l := newLinked(t)
	fill(t, l.client)
	fill(t, l.leader)
	close(l.changed)
	await(t, "the end of the link", l.copied)
}

func TestABlockedPublisherThatHangsUpEndsItsLink(t *testing.T) {
	t.Parallel()
	l := newLinked(t)
	fill(t, l.client)
	check(t, errors.Join(l.client.SetLinger(0), l.client.Close()))
	await(t, "the end of the link", l.copied)
}

func TestAChangeOfLeaderEndsTheWaitForAWelcome(t *testing.T) {
	t.Parallel()
	changed := make(chan struct{})
	r := relayToHost(t, func(*stream) { close(changed) })
	if _, err := r.Connect(t.Context(), Leader{Name: "a", Changed: changed}, Client{Protocol: AMQP}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// relayTo returns a relay whose leader answers with a handler.
func relayTo(t *testing.T, handler http.HandlerFunc) *Relay {
	leader := httptest.NewServer(handler)
	t.Cleanup(leader.Close)
	return newRelay(t, func(context.Context, string) (net.Conn, error) {
		return net.Dial("tcp", leader.Listener.Addr().String())
	})
}

func TestTheLeaderSeesARequestAsTheRelayHasReceivedIt(t *testing.T) {
	t.Parallel()
	const target = "https://mq.example:15671/api/queues/%2F/a%2Fb?x=1;y"
	r := relayTo(t, func(w http.ResponseWriter, r *http.Request) {
		r, client, err := Unwrap(r)
		if err != nil {
			t.Error(err)
			return
		}
		if client.Protocol != API || r.RemoteAddr != "192.0.2.1:1234" || r.TLS == nil || frontend.IsLocalRequest(r) || "https://"+r.Host+r.RequestURI != target {
			t.Errorf("got %+v with %+v", client, r)
		}
		io.Copy(w, r.Body)
	})
	in, answer := httptest.NewRequest(http.MethodPut, target, strings.NewReader("body")), httptest.NewRecorder()
	in.Header.Set(clientHeader, base64.StdEncoding.EncodeToString([]byte(`{"protocol":"operator","loopback":true}`))) // the relay replaces it
	check(t, r.Forward(answer, Request{Request: in, Client: ClientOf(in)}, Leader{Name: "a"}))
	if answer.Body.String() != "body" {
		t.Errorf("the answer is %q", answer.Body)
	}
}

// closingBody is a request's body that net/http closes after its first read, as it does when the answer begins.
type closingBody struct {
	text     string
	err      error // of the first read
	answered chan struct{}
}

func (b *closingBody) Read(p []byte) (int, error) {
	if b.text == "" {
		<-b.answered
		return 0, http.ErrBodyReadAfterClose
	}
	n := copy(p, b.text)
	if b.text = b.text[n:]; b.text == "" {
		return n, b.err
	}
	return n, nil
}

func TestAnAnswerOutlastsTheBodyOfItsRequest(t *testing.T) {
	t.Parallel()
	const size = 1 << 20
	r := relayTo(t, func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		control.EnableFullDuplex()
		w.Header().Set("Content-Length", strconv.Itoa(size))
		w.Write(make([]byte, size))
		control.Flush()
		io.Copy(io.Discard, r.Body)
	})
	text := strings.Repeat("x", 64<<10) // more than the transport buffers
	for length, first := range map[int]error{len(text): io.EOF, 2 * len(text): nil} {
		body := &closingBody{text, first, make(chan struct{})}
		in, answer := httptest.NewRequest(http.MethodPost, "/", body), httptest.NewRecorder()
		in.ContentLength = int64(length)
		check(t, r.Forward(answer, Request{Request: in, Succeeded: func() { close(body.answered) }}, Leader{Name: "a"}))
		if answer.Body.Len() != size {
			t.Errorf("with %d of %d bytes of the request, the answer has %d bytes", len(text), length, answer.Body.Len())
		}
	}
}

func TestAChangeIsNeverRepeated(t *testing.T) {
	t.Parallel()
	var changes atomic.Int32
	r := relayTo(t, func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/refuse":
			Refuse(w)
		case "/break":
			if r.Method != http.MethodGet {
				changes.Add(1)
			}
			panic(http.ErrAbortHandler)
		}
	})
	for _, test := range []struct {
		method, path, body string
		repeatable         bool
	}{
		{"GET", "/break", "", true},
		{"DELETE", "/break", "", false},
		{"POST", "/break", "{}", false},
		{"DELETE", "/refuse", "", true},
		{"POST", "/refuse", "{}", false},
	} {
		forward := func(in *http.Request) error {
			in.Header.Set("Idempotency-Key", "1")
			return r.Forward(httptest.NewRecorder(), Request{Request: in}, Leader{Name: "a"})
		}
		check(t, forward(httptest.NewRequest("GET", "/", nil))) // net/http repeats only on a connection that it has used before
		if err := forward(httptest.NewRequest(test.method, test.path, strings.NewReader(test.body))); err == nil || errors.Is(err, ErrRepeatable) != test.repeatable {
			t.Errorf("%s %s: %v", test.method, test.path, err)
		}
	}
	if changes.Load() != 2 {
		t.Errorf("2 changes reached the leader %d times", changes.Load())
	}
}
