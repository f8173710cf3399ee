package server_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// Only connections that no user answers for are displaced, so an event stream outlasts a flood of them.
func TestAnonymousHTTPConnectionsDisplaceOnlyEachOther(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{Config: server.Config{MemoryLimit: server.MemoryLimit{Bytes: 1}}}) // which allows 256
	send := func(text string) net.Conn {
		conn, err := net.Dial("tcp", s.HTTPAddr().String())
		rig.Must(t, err)
		t.Cleanup(func() { conn.Close() })
		if _, err := io.WriteString(conn, text); err != nil {
			t.Fatal(err)
		}
		return conn
	}
	ask := func(request, body string) io.Reader {
		const head = " HTTP/1.1\r\nHost: 127.0.0.1\r\nAuthorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n"
		response, err := http.ReadResponse(bufio.NewReader(send(request+head+body)), nil)
		if err != nil || response.StatusCode >= 300 {
			t.Fatalf("%s: %v, %v", request, response, err)
		}
		return response.Body
	}
	stream := bufio.NewScanner(ask("GET /api/live?get=/api/vhosts", "\r\n"))
	idle := send("GET /health/live HTTP/1.1\r\nHost: x\r\n\r\n")
	if _, err := idle.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	// The server may mark the connection idle only once some of these have arrived, so they replace all 256 twice.
	for range 600 {
		send("")
	}
	ask("PUT /api/vhosts/later", "Content-Length: 0\r\n\r\n")
	_ = idle.SetReadDeadline(time.Now().Add(rig.Timeout))
	if _, err := io.ReadAll(idle); err != nil {
		t.Errorf("the oldest idle connection is not closed: %v", err)
	}
	for stream.Scan() {
		if strings.Contains(stream.Text(), "later") {
			return
		}
	}
	t.Errorf("the event stream has ended: %v", stream.Err())
}
