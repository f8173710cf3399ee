package stomp

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/stompwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend"
)

const (
	versions   = "1.0,1.1,1.2"
	badConnect = "Bad CONNECT"
	// connBytes estimates what a connection takes from max-client-memory: two goroutines, and buffers up to the size from which they are counted.
	connBytes = 40 << 10
)

func (c *conn) connect(frame []byte) error {
	f, command := &c.frame, string(wire.Command(frame))
	if command != "CONNECT" && command != "STOMP" {
		return fatal("Illegal command", "You must log in using CONNECT first")
	}
	if err := f.Parse(frame, command == "STOMP"); err != nil {
		return err
	}
	for offer := range strings.SplitSeq(cmp.Or(f.Text("accept-version"), "1.0"), ",") {
		if offer = strings.TrimSpace(offer); slices.Contains(strings.Split(versions, ","), offer) {
			c.version = max(c.version, offer)
		}
	}
	if c.version == "" {
		return fatal("Version mismatch", "Supported versions are %s\n", versions)
	}
	theirs, ours, ok := parseHeartbeats(cmp.Or(f.Text("heart-beat"), "0,0"))
	if !ok {
		return fatal(badConnect, "heart-beat needs two numbers of milliseconds")
	}
	c.escaped, c.id = c.version != "1.0", "session-"+topology.RandomName()
	c.Facts().Protocol, c.Facts().Heartbeat = "STOMP "+c.version, theirs
	if err := c.logIn(); err != nil {
		return err
	}
	c.frames, c.subscriptions = wire.Splitter{MaxHead: maxHead, MaxBody: c.cfg.MaxMessageSize}, make(map[string]*subscription)
	c.reply(wire.Append(nil, false, "CONNECTED", "", "server", "Millrace/"+c.cfg.Version, "session", c.id,
		"heart-beat", fmt.Sprint(ours.Milliseconds(), ",", theirs.Milliseconds()), "version", c.version))
	if ours > 0 {
		c.Out.StartHeartbeats(ours / 2)
	}
	c.Opened(3*theirs, theirs/4)
	return nil
}

// parseHeartbeats returns how often the client sends a heartbeat, and how often it wants one. Each is 0 or at least a second.
func parseHeartbeats(header string) (sends, wants time.Duration, ok bool) {
	ok = true
	interval := func(text string) time.Duration {
		ms, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32)
		if ok = ok && err == nil; ms == 0 {
			return 0
		}
		return max(time.Duration(ms)*time.Millisecond, time.Second)
	}
	first, second, _ := strings.Cut(header, ",")
	sends, wants = interval(first), interval(second)
	return sends, wants, ok
}

func (c *conn) logIn() error {
	with, err := c.credentials()
	with.Protocol, with.VHost = "stomp", cmp.Or(c.frame.Text("host"), c.cfg.VHost)
	login, err := c.Login(with, err)
	if errors.Is(err, frontend.ErrLoginRefused) {
		return fatal(badConnect, "Access refused for user '%.255s'", with.Name)
	} else if errors.Is(err, access.ErrUnavailable) {
		return fatal("Service unavailable", "%s", err)
	} else if err != nil {
		return err
	}
	err = c.Connect(login, "", with.VHost, c)
	if why, ok := errors.AsType[*refusal.Error](err); ok && !why.Limit {
		c.Logger().Warn("virtual host refused; in STOMP it is the header host", "error", err)
		return fatal(badConnect, "Virtual host '%.255s' access denied", with.VHost)
	}
	if err == nil {
		err = c.Client.Memory.Reserve(connBytes)
	}
	if err == nil {
		c.session, err = c.Client.OpenSession(1)
	}
	return err
}

func (c *conn) credentials() (access.Credentials, error) {
	facts, given := c.Facts(), access.Credentials{Name: c.frame.Text("login"), Password: c.frame.Text("passcode")}
	switch certificate := facts.VerifiedCertificate(); {
	case given != access.Credentials{}:
		facts.Mechanism = string(access.Plain)
		return given, nil
	case certificate != nil && c.cfg.Certificate != nil:
		facts.Mechanism = string(access.External)
		name, err := c.cfg.Certificate.Of(certificate)
		return access.Credentials{Name: name, CertificateVerified: true}, err
	case c.cfg.Anonymous.Name == "":
		return given, errors.New("anonymous clients are not allowed")
	}
	facts.Mechanism = string(access.Anonymous)
	return c.cfg.Anonymous, nil
}
