package contender

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/internal/wire/streamclient"
)

// Contender is a broker that can be measured.
type Contender struct {
	Name string
	API  string // the URL of a running broker's management API, if it was given

	address    client.Address   // of one that runs already
	others     []client.Address // more nodes of its cluster
	tlsAddress client.Address   // its TLS port; TLS is nil if none is known
	streamHost string           // HOST:PORT of its stream protocol, unless that has the standard port
	pids       []int            // its processes, if they are known
	executable string           // of one that is started here; "" otherwise
	sync       string           // its --sync, if it has one of its own
}

// Settings are for brokers that are started here.
type Settings struct {
	Data   string // folder in which each gets its own; "" is the system's place for such
	Sync   string // what a confirm stands for: disk or os; "" is disk
	CPUs   int    // GOMAXPROCS; 0 leaves it to the runtime
	MQTT   bool   // the address is to be that for MQTT, without a user
	TLS    bool   // the address is to be that for AMQP over TLS
	Stream bool   // the stream protocol is needed too
	Backup string // the target of a continuous backup, if any
}

// ErrNoTLS is returned by Start if TLS is asked for and the broker's TLS port is not known.
var ErrNoTLS = errors.New("the broker's TLS port is not known")

// Itself names the executable that is running.
const Itself = "millrace"

var (
	namePrefix    = regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9 ._-]*)=`)
	nextURL       = regexp.MustCompile(`, *([a-z]+://)`)
	optionsSuffix = regexp.MustCompile(`(?:,(?:api|pid|sync|tls|stream)=[^,=]*)+$`)
)

// Parse reads NAME=WHERE,pid=N. WHERE is the URL of a broker that runs, the word millrace for a broker of
// this executable, or the path of another executable that is started as 'PATH serve --data …'. Each
// ",pid=N" names a process of a running broker, whose children are measured too; ",sync=os" is for one
// started here. ",tls=HOST:PORT" is the TLS port of a running broker, and ",stream=HOST:PORT" that of its stream protocol.
// ",api=URL" is its management API. Without NAME the contender is called after its host or file.
func Parse(text string, trust client.TLS) (Contender, error) {
	return ParseWith(text, trust, client.ParseURL)
}

// URLParser reads the URL of one node, as [client.ParseURL] does for AMQP.
type URLParser = func(string, client.TLS) (client.Address, error)

// ParseWith is [Parse] for the URLs of any protocol, such as MQTT.
func ParseWith(text string, trust client.TLS, parse URLParser) (Contender, error) {
	var c Contender
	where := text
	if found := namePrefix.FindStringSubmatch(where); found != nil {
		c.Name, where = found[1], where[len(found[0]):]
	}
	options := optionsSuffix.FindString(where)
	where = strings.TrimSuffix(where, options)
	if err := c.locate(where, trust, parse); err != nil {
		return c, err
	}
	for option := range strings.SplitSeq(strings.TrimPrefix(options, ","), ",") {
		if err := c.option(option, trust); err != nil {
			return c, fmt.Errorf("%s: %w", text, err)
		}
	}
	return c, nil
}

func (c *Contender) locate(where string, trust client.TLS, parse URLParser) error {
	name := ""
	switch {
	case where == Itself:
		path, err := os.Executable()
		if err != nil {
			return err
		}
		name, c.executable = Itself, path
	case strings.Contains(where, "://"):
		nodes, err := ParseURLs(where, trust, parse)
		if err != nil {
			return err
		}
		name, c.address, c.others = nodes[0].Host, nodes[0], nodes[1:]
	case strings.Contains(where, "/"):
		path, err := filepath.Abs(where)
		if err != nil {
			return err
		}
		if _, err := os.Stat(path); err != nil {
			return fmt.Errorf("a broker to start: %w", err)
		}
		name, c.executable = filepath.Base(path), path
	default:
		return fmt.Errorf("invalid broker %q; expected amqp://host:port, %s, or the path of an executable", where, Itself)
	}
	c.Name = cmp.Or(c.Name, name)
	return nil
}

func (c *Contender) option(option string, trust client.TLS) error {
	name, value, _ := strings.Cut(option, "=")
	switch {
	case option == "":
		return nil
	case name == "pid" && c.Started():
		return errors.New("pid applies only to a broker that is already running")
	case name == "sync" && !c.Started():
		return errors.New("sync applies only to a broker that the benchmark starts")
	case name == "sync":
		c.sync = value
		return CheckSync(value)
	case (name == "api" || name == "tls" || name == "stream") && c.Started():
		return errors.New(name + " applies only to a broker that is already running")
	case name == "api":
		c.API = value
		return nil
	case name == "stream":
		_, _, err := net.SplitHostPort(value)
		c.streamHost = strings.TrimPrefix(c.streamHost+","+value, ",")
		return err
	case name == "tls":
		return c.setTLSPort(value, trust)
	}
	pids, err := ParsePIDs(value)
	c.pids = append(c.pids, pids...)
	return err
}

// setTLSPort records where a running broker serves TLS. User and virtual host are those of its URL.
func (c *Contender) setTLSPort(hostPort string, trust client.TLS) error {
	if _, _, err := net.SplitHostPort(hostPort); err != nil || strings.ContainsAny(hostPort, "/@") {
		return fmt.Errorf("tls must be HOST:PORT, not %q", hostPort)
	}
	a, err := client.ParseURL("amqps://"+hostPort, trust)
	c.tlsAddress = c.address
	c.tlsAddress.Host, c.tlsAddress.TLS = a.Host, a.TLS
	return err
}

// HasTLS reports whether the broker can be measured over TLS.
func (c *Contender) HasTLS() bool {
	return c.Started() || c.address.TLS != nil || c.tlsAddress.TLS != nil
}

// CheckSync says whether a broker that is started here knows such a --sync.
func CheckSync(level string) error {
	if level != "disk" && level != "os" {
		return fmt.Errorf("sync must be disk or os, not %q", level)
	}
	return nil
}

// ParsePIDs reads process ids with commas between them; "" is none.
func ParsePIDs(text string) (pids []int, err error) {
	if text == "" {
		return nil, nil
	}
	for field := range strings.SplitSeq(text, ",") {
		pid, err := strconv.Atoi(strings.TrimSpace(field))
		if err != nil || pid < 1 {
			return nil, fmt.Errorf("invalid process id %q", field)
		}
		pids = append(pids, pid)
	}
	return pids, nil
}

// At is the contender that runs at an address, with its processes if they are known.
func At(a client.Address, pids []int) Contender {
	return Contender{Name: a.Host, address: a, pids: pids}
}

// AtNodes is [At] for the nodes of a cluster.
func AtNodes(nodes []client.Address, pids []int) Contender {
	c := At(nodes[0], pids)
	c.others = nodes[1:]
	return c
}

// ParseURLs reads one or more URLs with commas between them. A comma counts only before a scheme, since a password may have one.
func ParseURLs(text string, trust client.TLS, parse URLParser) (nodes []client.Address, err error) {
	for url := range strings.SplitSeq(nextURL.ReplaceAllString(text, "\x00$1"), "\x00") {
		a, fault := parse(url, trust)
		nodes = append(nodes, a)
		switch {
		case fault != nil:
		case strings.Contains(a.Host, ","):
			fault = errors.New("give each node a whole URL, as in amqp://one,amqp://two")
		case a.VHost != nodes[0].VHost || (a.TLS == nil) != (nodes[0].TLS == nil):
			fault = errors.New("the URLs of a cluster must have the same scheme and virtual host")
		}
		err = cmp.Or(err, fault)
	}
	return nodes, err
}

// Started says whether the broker is started here, on a folder of its own for each measurement.
func (c *Contender) Started() bool { return c.executable != "" }

// Running is a broker that can be connected to.
type Running struct {
	Address client.Address
	Meter   *Meter // nil if its processes are unknown, or the system has no /proc
	Version string // of one that was started; "": ask it
	// StreamHost is HOST:PORT of the stream protocol, or several with commas for a cluster.
	StreamHost string

	child  *child // nil: it was there before
	others []client.Address
}

// Others returns the addresses of more nodes of the broker's cluster.
func (r *Running) Others() []client.Address { return r.others }

// Start starts the broker if it is one to start.
func (c *Contender) Start(ctx context.Context, s Settings) (*Running, error) {
	if s.TLS && !c.HasTLS() {
		return nil, ErrNoTLS
	}
	if !c.Started() {
		r := &Running{Address: c.address, others: c.others}
		if s.TLS && c.tlsAddress.TLS != nil {
			r.Address, r.others = c.tlsAddress, nil
		}
		r.StreamHost = cmp.Or(c.streamHost, r.standardStreamHosts())
		if len(c.pids) > 0 && !platform.Portable {
			r.Meter = NewMeter(c.pids...)
		}
		return r, nil
	}
	s.Sync = cmp.Or(c.sync, s.Sync)
	child, err := startChild(ctx, c.executable, s)
	if err != nil {
		return nil, err
	}
	r := &Running{Address: child.address, Version: child.version, StreamHost: child.streamHost, child: child}
	if !platform.Portable {
		r.Meter = NewMeter(child.pid())
		r.Meter.Data = child.data()
	}
	return r, nil
}

func (r *Running) standardStreamHosts() string {
	var hosts []string
	for _, a := range append([]client.Address{r.Address}, r.Others()...) {
		hosts = append(hosts, streamclient.StandardAddress(a.Host, a.TLS != nil))
	}
	return strings.Join(hosts, ",")
}

// CPU is the time that the process of a broker that was started here has used until now, user and system. Unlike
// a Meter, it leaves out child processes.
func (r *Running) CPU() (time.Duration, error) {
	if r.child == nil {
		return 0, errors.New("the process id of the running broker is unknown")
	}
	return processCPU(r.child.pid())
}

// Data returns the data folder of a broker that was started here, or "".
func (r *Running) Data() string {
	if r.child == nil {
		return ""
	}
	return r.child.data()
}

// Stop ends a broker that was started, and removes its folder. What it complained about is an error.
func (r *Running) Stop() error {
	if r.child == nil {
		return nil
	}
	return r.child.stop()
}
