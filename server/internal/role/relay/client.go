package relay

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// Protocol is what a client speaks.
type Protocol string

// The protocols that are relayed.
const (
	AMQP   Protocol = "amqp"
	MQTT   Protocol = "mqtt"
	Stream Protocol = "stream"
	STOMP  Protocol = "stomp"
	API    Protocol = "api"
	// Operator is the API for the owner of the data folder, who does not log in.
	Operator Protocol = "operator"
)

// Client describes a client as the node that accepted it sees it. Of its TLS state, the version, the cipher suite, the client's own
// certificate and whether that was verified reach the leader.
type Client struct {
	frontend.Origin
	Protocol Protocol
	// AskedForCertificate says that the client's port asks for client certificates.
	AskedForCertificate bool
	// Advertised is the address at which a stream client reaches the accepting node.
	Advertised string
	// Group is the raft group whose leader is wanted. The relay sets it from [Leader.Group].
	Group int
	// Part says that the API of another group has logged the client in, and asks for this group's part of an answer.
	Part bool
	// Rerouted says that a leader has passed the request on because it knew the virtual host's group better. That happens once at most.
	Rerouted bool
	// Progress says how much of the handshake the relaying node has answered.
	Progress frontend.Progress
	// Owner, unless nil, is the owner of a bridge, which is logged in to VHost as that user whatever credentials it presents.
	Owner *access.SavedLogin
	VHost string
}

// maxDescription bounds an encoded Client, most of which is the certificate.
const maxDescription = 96 << 10

// description is a Client on the wire. Unknown fields are ignored, so nodes of different versions understand each other.
type description struct {
	Protocol Protocol        `json:"protocol"`
	Group    int             `json:"group,omitempty"`
	Part     bool            `json:"part,omitempty"`
	Rerouted bool            `json:"rerouted,omitempty"`
	Peer     string          `json:"peer"`
	Local    string          `json:"local"`
	Source   string          `json:"source"`
	Loopback bool            `json:"loopback,omitempty"`
	Address  string          `json:"advertised,omitempty"`
	Asked    bool            `json:"asked,omitempty"`
	TLS      *tlsDescription `json:"tls,omitempty"`
	Answers  int             `json:"answers,omitempty"`
	Waited   time.Duration   `json:"waited,omitempty"`
	Owner    []byte          `json:"owner,omitempty"` // bytes, because names need not be UTF-8
	VHost    []byte          `json:"vhost,omitempty"`
}

type tlsDescription struct {
	Version     uint16 `json:"version"`
	CipherSuite uint16 `json:"cipher_suite"`
	Certificate []byte `json:"certificate,omitempty"`
	Verified    bool   `json:"verified,omitempty"`
}

func (c *Client) encode() []byte {
	d := description{Protocol: c.Protocol, Peer: c.Peer, Local: c.Local, Source: c.Source, Loopback: c.Loopback, Asked: c.AskedForCertificate}
	d.Part, d.Rerouted, d.Address = c.Part, c.Rerouted, c.Advertised
	d.Group, d.Answers, d.Waited = c.Group, c.Progress.Answers, c.Progress.Waited
	if c.Owner != nil {
		d.Owner, d.VHost = c.Owner.AppendTo(nil), []byte(c.VHost)
	}
	if c.TLS != nil {
		d.TLS = &tlsDescription{Version: c.TLS.Version, CipherSuite: c.TLS.CipherSuite}
		if len(c.TLS.PeerCertificates) > 0 {
			d.TLS.Certificate, d.TLS.Verified = c.TLS.PeerCertificates[0].Raw, c.VerifiedCertificate() != nil
		}
	}
	text, _ := json.Marshal(d) // strings, numbers and bytes
	return text
}

func decode(text []byte) (c Client, err error) {
	var d description
	if err := json.Unmarshal(text, &d); err != nil {
		return Client{}, fmt.Errorf("description of a client: %w", err)
	}
	c.Protocol, c.AskedForCertificate, c.Group = d.Protocol, d.Asked, d.Group
	c.Part, c.Rerouted, c.Advertised = d.Part, d.Rerouted, d.Address
	c.Peer, c.Local, c.Source, c.Loopback = d.Peer, d.Local, d.Source, d.Loopback
	c.Progress = frontend.Progress{Answers: d.Answers, Waited: d.Waited}
	if len(d.Owner) > 0 {
		owner, err := access.ParseSavedLogin(d.Owner)
		if err != nil {
			return Client{}, fmt.Errorf("owner of a bridge: %w", err)
		}
		c.Owner, c.VHost = &owner, string(d.VHost)
	}
	if d.TLS == nil {
		return c, nil
	}
	c.TLS = &tls.ConnectionState{Version: d.TLS.Version, CipherSuite: d.TLS.CipherSuite, HandshakeComplete: true}
	if len(d.TLS.Certificate) == 0 {
		return c, nil
	}
	certificate, err := x509.ParseCertificate(d.TLS.Certificate)
	if err != nil {
		return Client{}, fmt.Errorf("certificate of a client: %w", err)
	}
	if c.TLS.PeerCertificates = []*x509.Certificate{certificate}; d.TLS.Verified {
		c.TLS.VerifiedChains = [][]*x509.Certificate{c.TLS.PeerCertificates}
	}
	return c, nil
}

func (c *Client) preamble() []byte {
	text := c.encode()
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(text))), text...)
}

// ReadPreamble reads the description of a messaging client from the start of a connection, and nothing after it.
func ReadPreamble(r io.Reader) (Client, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return Client{}, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size > maxDescription {
		return Client{}, fmt.Errorf("the description of a client has %d bytes; the limit is %d", size, maxDescription)
	}
	text := make([]byte, size)
	if _, err := io.ReadFull(r, text); err != nil {
		return Client{}, err
	}
	c, err := decode(text)
	if err == nil && !slices.Contains([]Protocol{AMQP, MQTT, Stream, STOMP}, c.Protocol) {
		return Client{}, fmt.Errorf("a client speaks the unknown protocol %.20q", c.Protocol)
	}
	return c, err
}

// welcome is the leader's answer to a preamble.
const welcome = 1

// Welcome tells the relaying node that the broker takes the client. To refuse it, the leader closes the connection.
func Welcome(w io.Writer) error {
	_, err := w.Write([]byte{welcome})
	return err
}

func awaitWelcome(r io.Reader) error {
	var answer [1]byte
	if _, err := io.ReadFull(r, answer[:]); err != nil {
		return err
	}
	if answer[0] != welcome {
		return errors.New("the leader's answer to the preamble is unknown")
	}
	return nil
}
