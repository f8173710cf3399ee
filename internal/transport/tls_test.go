package transport

import (
	"bytes"
	"cmp"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// wire is a socket that counts its blocking writes, and can hold them back.
type wire struct {
	*net.TCPConn
	writes atomic.Int32
	held   *bytes.Buffer // if not nil, it takes the writes
}

func (w *wire) Write(p []byte) (int, error) {
	w.writes.Add(1)
	if w.held != nil {
		return w.held.Write(p)
	}
	return w.TCPConn.Write(p)
}

// pair is the connection under test, and a peer that uses only crypto/tls.
type pair struct {
	*TLS
	t            *testing.T
	peer         *tls.Conn
	ours, theirs wire
	keys         bytes.Buffer // the peer's key log
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func connect(t *testing.T, version uint16) *pair {
	authority := brokertest.NewAuthority(t)
	certificate := must(tls.LoadX509KeyPair(authority.ServerFiles(t)))
	listener := must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	defer listener.Close()
	p := &pair{t: t}
	p.theirs.TCPConn = must(net.DialTCP("tcp", nil, listener.Addr().(*net.TCPAddr)))
	p.ours.TCPConn = must(listener.AcceptTCP())
	for _, w := range []*wire{&p.ours, &p.theirs} {
		w.SetDeadline(time.Now().Add(30 * time.Second))
		t.Cleanup(func() { w.Close() })
	}
	p.TLS = Server(&p.ours, must(p.ours.SyscallConn()), &tls.Config{Certificates: []tls.Certificate{certificate}})
	p.peer = tls.Client(&p.theirs, &tls.Config{InsecureSkipVerify: true, MaxVersion: version, KeyLogWriter: &p.keys})
	done := make(chan error)
	go func() { done <- p.peer.Handshake() }()
	if err := cmp.Or(p.Handshake(), <-done); err != nil {
		t.Fatal(err)
	}
	p.ours.writes.Store(0)
	return p
}

func everyVersion(t *testing.T, test func(*testing.T, *pair)) {
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		t.Run(tls.VersionName(version), func(t *testing.T) { test(t, connect(t, version)) })
	}
}

func random(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

// encrypt returns the peer's records for data, and does not send them.
func (p *pair) encrypt(data []byte) []byte {
	p.theirs.held = new(bytes.Buffer)
	defer func() { p.theirs.held = nil }()
	must(p.peer.Write(data))
	return p.theirs.held.Bytes()
}

// arrive sends bytes from the peer's socket, and waits until ours has them. Ours must have no other input.
func (p *pair) arrive(data []byte) {
	must(p.theirs.TCPConn.Write(data))
	brokertest.Eventually(p.t, "the input has arrived", func() (all bool) {
		_ = p.records.raw.Control(func(fd uintptr) {
			n, _, _ := unix.Recvfrom(int(fd), make([]byte, len(data)+1), unix.MSG_PEEK)
			all = max(n, 0) == len(data)
		})
		return all
	})
}

// read calls ReadReady once, or until there is a result if wait is true.
func (p *pair) read(size int, wait bool) (data []byte, err error) {
	buf, n := make([]byte, size), 0
	failed := p.records.raw.Read(func(fd uintptr) bool {
		n, err = p.ReadReady(fd, buf)
		return !wait || err != ErrWouldBlock
	})
	return buf[:n], cmp.Or(failed, err)
}

func (p *pair) expectReady(want []byte, wantErr error) {
	p.t.Helper()
	if got, err := p.read(256<<10, false); !bytes.Equal(got, want) || !errors.Is(err, wantErr) {
		p.t.Fatalf("read %d bytes and %v, want the %d that were sent and %v", len(got), err, len(want), wantErr)
	}
}

func (p *pair) expectAtPeer(want []byte) {
	p.t.Helper()
	got := make([]byte, len(want))
	if n, err := io.ReadFull(p.peer, got); err != nil || !bytes.Equal(got, want) {
		p.t.Fatalf("the peer read %d bytes and %v, want the %d that were sent", n, err, len(want))
	}
}

// fill writes without blocking until the socket is full, and returns the plaintext.
func (p *pair) fill() (sent []byte) {
	p.ours.SetWriteBuffer(8 << 10)
	for unsent, n := 0, 0; unsent == 0; {
		data := random(20_000)
		if n, unsent = p.TryWrite(data); n != len(data) {
			p.t.Fatalf("TryWrite took %d of %d bytes", n, len(data))
		}
		sent = append(sent, data...)
	}
	return sent
}

func TestOneReadReturnsAllRecordsThatHaveArrived(t *testing.T) {
	everyVersion(t, func(_ *testing.T, p *pair) {
		data := random(50_000)
		p.arrive(p.encrypt(data))
		p.expectReady(data, nil)
		p.expectReady(nil, ErrWouldBlock)
	})
}

func TestRecordMayArriveInParts(t *testing.T) {
	everyVersion(t, func(_ *testing.T, p *pair) {
		first, second := p.encrypt([]byte("first")), p.encrypt([]byte("second"))
		p.arrive(slices.Concat(first, second[:2]))
		p.expectReady([]byte("first"), nil)
		for i := 2; i < len(second); i++ {
			p.expectReady(nil, ErrWouldBlock)
			p.arrive(second[i : i+1])
		}
		p.expectReady([]byte("second"), nil)
	})
}

// The peer stays connected and silent at the end, so a reader that waits while TLS holds input times out.
func TestNoInputIsLeftBehindWhateverTheBufferSize(t *testing.T) {
	everyVersion(t, func(t *testing.T, p *pair) {
		for _, size := range []int{100, RecordSize, 2*RecordSize + 1, 3 * RecordSize, 100_000, BufferSize + RecordSize, 256 << 10} {
			data, written := random(1<<20), make(chan error)
			go func() {
				_, err := p.theirs.Write(p.encrypt(data))
				written <- err
			}()
			var got []byte
			for len(got) < len(data) {
				got = append(got, must(p.read(size, true))...)
			}
			if err := <-written; err != nil || !bytes.Equal(got, data) {
				t.Fatalf("reads of %d bytes return other data; the write returned %v", size, err)
			}
		}
	})
}

func TestInputBeforeTheEndIsReturnedFirst(t *testing.T) {
	for _, row := range []struct {
		name string
		end  func(*pair)
		want string
	}{
		{"close_notify", func(p *pair) { p.peer.CloseWrite() }, "EOF"},
		{"hang-up", func(p *pair) { p.theirs.CloseWrite() }, "EOF"},
		{"hang-up within a record", func(p *pair) {
			p.theirs.Write(p.encrypt(random(100))[:50])
			p.theirs.CloseWrite()
		}, "unexpected EOF"},
		{"damaged record", func(p *pair) {
			record := p.encrypt(random(100))
			record[50]++
			p.theirs.Write(record)
		}, "local error: tls: bad record MAC"},
	} {
		t.Run(row.name, func(t *testing.T) {
			p, data := connect(t, tls.VersionTLS13), random(30_000)
			p.arrive(p.encrypt(data))
			row.end(p)
			p.expectReady(data, nil)
			for range 2 {
				if got, err := p.read(100, true); len(got) > 0 || err == nil || err.Error() != row.want {
					t.Fatalf("read %d bytes and %v, want %s", len(got), err, row.want)
				}
			}
		})
	}
}

func TestGatheredRecordsShareSystemCalls(t *testing.T) {
	everyVersion(t, func(t *testing.T, p *pair) {
		for size, want := range map[int]int32{130 << 10: 1, 400 << 10: 3} {
			data, flushed := random(size), make(chan error)
			go func() {
				p.Gather()
				_, err := p.Write(data)
				flushed <- cmp.Or(err, p.Flush())
			}()
			p.expectAtPeer(data)
			if err, writes := <-flushed, p.ours.writes.Swap(0); err != nil || writes != want {
				t.Errorf("%d bytes took %d writes and returned %v, want %d writes", size, writes, err, want)
			}
			if p.records.out.buffer != nil || cap(p.records.out.unsent) > 0 {
				t.Error("the connection keeps a buffer after Flush")
			}
		}
	})
}

func TestWhatTryWriteLeavesIsSentFirst(t *testing.T) {
	for name, send := range map[string]func(*pair) error{
		"Flush": (*pair).Flush,
		"Close": func(p *pair) error { return p.Close() },
		"Gather": func(p *pair) error {
			p.Gather()
			return p.Flush()
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := connect(t, tls.VersionTLS13)
			data, sent := p.fill(), make(chan error)
			go func() { sent <- send(p) }()
			p.expectAtPeer(data)
			if err := <-sent; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestNothingIsWrittenAfterAFailedFlush(t *testing.T) {
	p := connect(t, tls.VersionTLS13)
	p.fill()
	p.SetWriteDeadline(time.Now())
	failed := p.Flush()
	p.SetWriteDeadline(time.Time{})
	if _, err := p.Write([]byte("more")); !errors.Is(failed, os.ErrDeadlineExceeded) || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Flush returned %v and Write %v, want timeouts", failed, err)
	}
}

// block leaves so much unsent that the next blocking write cannot end until the peer reads. It returns the plaintext.
func (p *pair) block() []byte {
	data, more := p.fill(), random(8<<20)
	p.TryWrite(more)
	return append(data, more...)
}

func (p *pair) awaitBlockingWrite() {
	brokertest.Eventually(p.t, "a blocking write has begun", func() bool { return p.ours.writes.Load() > 0 })
}

func TestCloseEndsABlockedFlush(t *testing.T) {
	p, flushed := connect(t, tls.VersionTLS13), make(chan error)
	p.block()
	go func() { flushed <- p.Flush() }()
	p.awaitBlockingWrite()
	p.Close()
	if err := <-flushed; !errors.Is(err, net.ErrClosed) {
		t.Errorf("Flush returned %v, want %v", err, net.ErrClosed)
	}
}

// keyUpdate returns the peer's first record: a key update that asks for one in return (RFC 8446, 4.6.3). crypto/tls cannot send one.
func (p *pair) keyUpdate() []byte {
	if p.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
		lane.Unsupported(p.t, "the processor has no AES instructions")
	}
	secret := must(hex.DecodeString(regexp.MustCompile(`CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)`).FindStringSubmatch(p.keys.String())[1]))
	expand := func(label string, size byte) []byte {
		info := string([]byte{0, size, byte(len(label))}) + label + "\x00"
		return must(hkdf.Expand(sha256.New, secret, info, int(size)))
	}
	aead := must(cipher.NewGCM(must(aes.NewCipher(expand("tls13 key", 16)))))
	message := []byte{24, 0, 0, 1, 1, 22} // key_update, its length, update_requested; the content type
	header := []byte{23, 3, 3, 0, byte(len(message) + aead.Overhead())}
	return slices.Concat(header, aead.Seal(nil, expand("tls13 iv", 12), message, header))
}

func TestKeyUpdateKeepsItsPlaceAmongGatheredRecords(t *testing.T) {
	p := connect(t, tls.VersionTLS13)
	p.Gather()
	must(p.Write([]byte("old key, ")))
	before := len(p.records.out.unsent)
	p.arrive(p.keyUpdate())
	p.expectReady(nil, ErrWouldBlock)
	if len(p.records.out.unsent) == before {
		t.Error("the key update was not answered")
	}
	must(p.Write([]byte("new key")))
	if err := p.Flush(); err != nil {
		t.Fatal(err)
	}
	p.expectAtPeer([]byte("old key, new key"))
}

func TestTryWriteDoesNotWaitForABlockedKeyUpdate(t *testing.T) {
	p, read := connect(t, tls.VersionTLS13), make(chan error)
	data := p.block()
	p.arrive(p.keyUpdate())
	go func() {
		_, err := p.read(100, false)
		read <- err
	}()
	p.awaitBlockingWrite()
	if n, _ := p.TryWrite([]byte("refused")); n != 0 {
		t.Errorf("TryWrite took %d bytes", n)
	}
	p.ours.SetWriteBuffer(1 << 20)
	p.expectAtPeer(data)
	if err := <-read; err != ErrWouldBlock {
		t.Errorf("the read returned %v", err)
	}
	must(p.Write([]byte("new key")))
	p.expectAtPeer([]byte("new key"))
}
