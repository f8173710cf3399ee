package stomptest

import (
	"context"
	"net"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/wire/stompws"
)

// OverWebSocket returns a connection that reads messages of both types, and sends whatever is written, even half a frame.
func OverWebSocket(socket *websocket.Conn) net.Conn {
	raw := websocket.NetConn(context.Background(), socket, websocket.MessageBinary)
	return webConn{raw, stompws.New(context.Background(), socket, raw)}
}

type webConn struct {
	net.Conn
	reader net.Conn
}

func (c webConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
