package spec

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Defaults of a URI's options.
const (
	DefaultHeartbeat         = 10 * time.Second
	DefaultConnectionTimeout = time.Minute
)

// The SASL mechanisms that a URI may ask for.
const (
	Plain     = "PLAIN"
	AMQPlain  = "AMQPLAIN"
	External  = "EXTERNAL"
	Anonymous = "ANONYMOUS"
)

// URI says where one end of a bridge is, and how to log in there. It prints without credentials and options.
type URI struct {
	// Host is a name or an address, without brackets. It is empty for this broker.
	Host string
	// Port is 5672, or 5671 with TLS, if the URI has none. It is 0 for this broker.
	Port  int
	VHost string
	// User and Password are both "guest" if the URI has no credentials. At this broker they are empty unless the URI has a password,
	// and a bridge then acts as its owner.
	User, Password string
	// HasCredentials is true if the URI names a user. Otherwise AMQP 1.0 logs in anonymously.
	HasCredentials bool
	// Mechanisms are the SASL mechanisms to try, in this order (auth_mechanism, sasl). None leaves the choice to the protocol.
	Mechanisms []string
	// Hostname is for the open frame of AMQP 1.0 (hostname). It is empty if the option names the virtual host instead.
	Hostname string

	Heartbeat         time.Duration // 0 asks for none
	ConnectionTimeout time.Duration
	FrameMax          uint32 // 0 is the usual size

	// TLS is nil unless the scheme is amqps.
	TLS *TLS

	// MQTT is set for the schemes mqtt and mqtts, which have their own ports and no default login.
	MQTT bool

	shown      string
	namesVHost bool
}

// TLS holds the options of an amqps URI.
type TLS struct {
	CAFile, CertFile, KeyFile string
	// KeyPassword is RabbitMQ's password for KeyFile. Encrypted keys are not supported, but it is kept secret.
	KeyPassword string
	// Insecure accepts any certificate (verify=verify_none).
	Insecure bool
	// ServerName is the name to ask for and to verify: server_name_indication, or else the host.
	ServerName string
	// SkipName verifies the certificate's chain but not its name, and sends no name (server_name_indication=disable).
	SkipName bool
	// ALPN is the application protocol to ask for, if any.
	ALPN string
	// MaxChain limits the server's chain, with its own certificate and the root (depth); 0 means no limit.
	MaxChain int
	// Only13 refuses TLS 1.2, because the option versions does not list it.
	Only13 bool
}

// IsLocal reports whether the URI stands for this broker.
func (u URI) IsLocal() bool { return u.Host == "" }

// NamesVHost reports whether the URI names its virtual host, in the path or as hostname=vhost:NAME.
func (u URI) NamesVHost() bool { return u.namesVHost }

// ActsAsOwner reports whether a bridge enters this broker as its owner, because the URI has no login of its own.
func (u URI) ActsAsOwner() bool { return u.IsLocal() && !u.HasCredentials }

// Address returns host:port.
func (u URI) Address() string { return net.JoinHostPort(u.Host, strconv.Itoa(u.Port)) }

// NamesFiles reports whether the URI makes the broker read files of its machine.
func (u URI) NamesFiles() bool {
	return u.TLS != nil && (u.TLS.CAFile != "" || u.TLS.CertFile != "" || u.TLS.KeyFile != "")
}

// String returns the URI as it was written, without credentials and options.
func (u URI) String() string { return u.shown }

// SameHost reports whether two URIs name the same virtual host at the same address.
func (u URI) SameHost(o URI) bool {
	return u.Host == o.Host && u.Port == o.Port && u.VHost == o.VHost && u.Hostname == o.Hostname
}

// Without returns the URIs whose virtual hosts none of the others name.
func Without(uris, others []URI) []URI {
	return slices.DeleteFunc(slices.Clone(uris), func(u URI) bool { return slices.ContainsFunc(others, u.SameHost) })
}

// GoString is String, so that no verb of package fmt prints the password.
func (u URI) GoString() string { return u.shown }

// MarshalText is String, for JSON and for loggers.
func (u URI) MarshalText() ([]byte, error) { return []byte(u.shown), nil }

// ParseURI reads PROTOCOL[s]://[user[:password]@][host[:port]][/vhost][?options]. A URI that names no virtual host gets defaultVHost. An
// error quotes nothing of the text: in a malformed URI, any part may be a piece of the password.
func ParseURI(text, defaultVHost, protocol string) (URI, error) {
	scheme, rest, found := strings.Cut(text, "://")
	if scheme = strings.ToLower(scheme); !found || scheme != protocol && scheme != protocol+"s" {
		return URI{}, fmt.Errorf("it must begin with %s:// or %[1]ss://", protocol)
	}
	if strings.ContainsFunc(rest, func(r rune) bool { return r <= ' ' || r == 0x7f }) {
		return URI{}, errors.New("spaces and control characters must be percent-encoded")
	}
	rest, query, _ := strings.Cut(rest, "?")
	authority, path, hasPath := strings.Cut(rest, "/")
	if strings.Contains(path+query, "@") { // or a piece of a password would pass for the host
		return URI{}, errors.New("write / as %2F and ? as %3F in a password, and @ as %40 after the host")
	}
	at := strings.LastIndexByte(authority, '@')
	u := URI{Heartbeat: DefaultHeartbeat, ConnectionTimeout: DefaultConnectionTimeout, shown: scheme + "://" + authority[at+1:]}
	if u.MQTT = protocol == "mqtt"; hasPath {
		u.shown += "/" + path
	}
	if err := u.readHost(authority[at+1:], scheme != protocol); err != nil {
		return URI{}, err
	}
	if err := u.readCredentials(authority[:max(at, 0)]); err != nil {
		return URI{}, err
	}
	if err := u.readVHost(path, defaultVHost); err != nil {
		return URI{}, err
	}
	if err := u.readOptions(query); err != nil {
		return URI{}, err
	}
	return u, nil
}

func (u *URI) readHost(text string, secure bool) error {
	if text == "" {
		if u.MQTT {
			return errors.New("it needs a host")
		}
		if secure {
			return errors.New("amqps needs a host; amqp:// stands for this broker")
		}
		return nil
	}
	u.Host, u.Port = text, 5672
	if secure {
		u.Port = 5671
	}
	if u.MQTT {
		u.Port = map[bool]int{false: 1883, true: 8883}[secure]
	}
	if colon := strings.LastIndexByte(text, ':'); colon > strings.LastIndexByte(text, ']') {
		port, err := strconv.ParseUint(text[colon+1:], 10, 16)
		if err != nil || port == 0 {
			return errors.New("the port must be a number from 1 to 65535")
		}
		u.Host, u.Port = text[:colon], int(port)
	}
	if u.Host == "" {
		return errors.New("a port needs a host")
	}
	if inner, ok := strings.CutPrefix(u.Host, "["); ok {
		if u.Host, ok = strings.CutSuffix(inner, "]"); !ok || net.ParseIP(u.Host) == nil {
			return errors.New("the brackets must hold an IPv6 address")
		}
	} else if len(u.Host) > 253 || strings.Trim(strings.ToLower(u.Host), "abcdefghijklmnopqrstuvwxyz0123456789.-_") != "" {
		return errors.New("the host is neither a name nor an address")
	}
	if secure {
		u.TLS = &TLS{ServerName: u.Host}
	}
	return nil
}

func (u *URI) readCredentials(text string) error {
	name, secret, hasSecret := strings.Cut(text, ":")
	user, userErr := url.PathUnescape(name)
	password, passwordErr := url.PathUnescape(secret)
	if userErr != nil || passwordErr != nil {
		return errors.New("write % as %25 in the user's name and password")
	}
	if u.IsLocal() && !hasSecret {
		return nil
	}
	u.User, u.Password, u.HasCredentials = "guest", "guest", text != ""
	if u.HasCredentials {
		u.User = user
	}
	if hasSecret || u.MQTT {
		u.Password = password
	}
	return nil
}

func (u *URI) readVHost(path, defaultVHost string) (err error) {
	if strings.Contains(path, "/") {
		return errors.New("write / as %2F in the virtual host")
	}
	if u.VHost, err = url.PathUnescape(path); err != nil {
		return errors.New("write % as %25 in the virtual host")
	}
	if len(u.VHost) > maxName {
		return fmt.Errorf("the virtual host is longer than %d bytes", maxName)
	}
	if u.namesVHost = u.VHost != ""; !u.namesVHost {
		u.VHost = defaultVHost
	}
	return nil
}

func (u *URI) readOptions(query string) error {
	tls := cmp.Or(u.TLS, new(TLS)) // as in RabbitMQ, these options have no effect without TLS
	for option := range strings.SplitSeq(query, "&") {
		name, escaped, _ := strings.Cut(option, "=")
		value, err := url.PathUnescape(escaped)
		if err != nil {
			return errors.New("write % as %25 in options")
		}
		if err := u.setOption(tls, name, value); err != nil {
			return err
		}
	}
	if tls.KeyFile != "" && tls.CertFile == "" {
		return errors.New("option keyfile needs certfile")
	}
	tls.KeyFile = cmp.Or(tls.KeyFile, tls.CertFile) // one file may hold both
	return nil
}

func (u *URI) setOption(tls *TLS, name, value string) (err error) {
	number := func(most uint64) int {
		n, failed := strconv.ParseUint(value, 10, 32)
		if failed != nil || n > most {
			err = fmt.Errorf("option %s must be a number from 0 to %d", name, most)
		}
		return int(n)
	}
	switch name {
	case "heartbeat":
		u.Heartbeat = time.Duration(number(math.MaxUint16)) * time.Second
	case "connection_timeout":
		if ms := number(math.MaxInt32); ms > 0 {
			u.ConnectionTimeout = time.Duration(ms) * time.Millisecond
		}
	case "frame_max", "max_frame_size":
		u.FrameMax = uint32(number(math.MaxInt32))
	case "idle_time_out":
		u.Heartbeat = time.Duration(number(math.MaxInt32)) * time.Millisecond / 2
	case "auth_mechanism", "sasl":
		return u.addMechanism(name, value)
	case "hostname":
		if vhost, named := strings.CutPrefix(value, "vhost:"); !named {
			u.Hostname = value
		} else if u.VHost, u.namesVHost = vhost, true; vhost == "" || len(vhost) > maxName {
			return fmt.Errorf("option hostname must name a virtual host of 1 to %d bytes", maxName)
		}
	case "alpn":
		if u.TLS == nil || value == "" || len(value) > maxName {
			return fmt.Errorf("option alpn needs TLS, and a name of 1 to %d bytes", maxName)
		}
		tls.ALPN = value
	case "cacertfile":
		tls.CAFile = value
	case "certfile":
		tls.CertFile = value
	case "keyfile":
		tls.KeyFile = value
	case "password":
		tls.KeyPassword = value
	case "verify":
		if tls.Insecure = value == "verify_none"; !tls.Insecure && value != "verify_peer" {
			return errors.New("option verify must be verify_peer or verify_none")
		}
	case "server_name_indication":
		if tls.SkipName = value == "disable"; !tls.SkipName && value != "" {
			tls.ServerName = value
		}
	case "depth":
		tls.MaxChain = min(number(math.MaxInt32), math.MaxUint8) + 2
	case "versions":
		tls.Only13 = strings.Contains(value, "tlsv1.3") && !strings.Contains(value, "tlsv1.2")
	case "channel_max", "transfer_limit_margin":
		number(math.MaxInt32)
	case "", "fail_if_no_peer_cert", "customize_hostname_check": // a bridge has no use for these
	default:
		return errors.New("it has an unknown option; bridges know heartbeat, connection_timeout, frame_max, channel_max, auth_mechanism, " +
			"sasl, hostname, idle_time_out, cacertfile, certfile, keyfile, password, verify, server_name_indication, alpn and depth")
	}
	return err
}

func (u *URI) addMechanism(option, value string) error {
	mechanism := strings.ToUpper(strings.TrimPrefix(value, "amqp_auth_mechanisms:"))
	if mechanism == "ANON" || mechanism == "NONE" {
		mechanism = Anonymous
	}
	if !slices.Contains([]string{Plain, AMQPlain, External, Anonymous}, mechanism) {
		return fmt.Errorf("option %s must be plain, amqplain, external or anon", option)
	}
	if !slices.Contains(u.Mechanisms, mechanism) {
		u.Mechanisms = append(u.Mechanisms, mechanism)
	}
	return nil
}

// LocalURI returns the URI of a virtual host of this broker.
func LocalURI(vhost string) URI {
	u := URI{VHost: vhost, Heartbeat: DefaultHeartbeat, ConnectionTimeout: DefaultConnectionTimeout, shown: "amqp://"}
	if vhost != "/" {
		u.shown += "/" + url.PathEscape(vhost)
	}
	return u
}

// LocalMQTT is LocalURI for an MQTT bridge.
func LocalMQTT(vhost string) URI {
	return URI{VHost: vhost, MQTT: true, ConnectionTimeout: DefaultConnectionTimeout, shown: "this broker"}
}

// samePlace reports whether two URIs name the same virtual host of the same broker.
func (u URI) samePlace(other URI) bool {
	return strings.EqualFold(u.Host, other.Host) && u.Port == other.Port && u.VHost == other.VHost && u.Hostname == other.Hostname
}
