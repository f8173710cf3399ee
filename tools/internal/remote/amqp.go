package remote

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"

	"github.com/coder/websocket"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/readpipe"
)

// AMQP returns the login for connections that [Broker.Connect] opens. From then on, the broker's certificate is checked as trust says.
func (b *Broker) AMQP(trust client.TLS) (client.Address, error) {
	u := url.URL{Scheme: strings.Replace(b.url.Scheme, "http", "amqp", 1), User: b.url.User, Host: b.url.Host}
	trust.CA = cmp.Or(trust.CA, os.Getenv(CAVariable))
	address, err := client.ParseURL(u.String(), trust)
	b.http.Transport = &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: address.TLS}
	address.Host = b.url.Host
	return address, err
}

// Connect opens a connection for AMQP through the management port, which may be the only one that the caller can reach.
func (b *Broker) Connect(ctx context.Context, _ client.Address) (net.Conn, error) {
	options := &websocket.DialOptions{HTTPClient: &b.http, Subprotocols: []string{"amqp"}}
	socket, response, err := websocket.Dial(ctx, b.url.JoinPath(api.AMQPPath).String(), options)
	switch {
	case err == nil:
		return readpipe.New(websocket.NetConn(context.WithoutCancel(ctx), socket, websocket.MessageBinary), 256<<10), nil
	case response == nil:
		return nil, b.unreachable(ctx, err)
	case response.StatusCode == http.StatusOK:
		return nil, errors.New("a proxy does not pass on WebSocket requests; send the messages to an amqp:// URL instead")
	}
	return nil, b.unserved(b.refusal(response))
}

// LocalPorts returns the addresses at which a program on the node's machine can connect with AMQP, without TLS.
func (b *Broker) LocalPorts(ctx context.Context) ([]string, error) {
	var ports api.AMQPPorts
	err := b.decode(ctx, api.AMQPPath, &ports)
	for i, address := range ports.Addresses {
		ports.Addresses[i] = api.LocalAddress(address)
	}
	return ports.Addresses, err
}
