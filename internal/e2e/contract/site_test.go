package contract

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m)) }

// site is a node or a cluster that many cells of a table share.
type site struct {
	broker *brokertest.Broker // the node, or one of the cluster's
	api    string             // its URL, with a login
	shards int                // of each virtual host; 0 on a node
	hosts  atomic.Int32       // made so far

	folders []string // of all nodes
}

func startNode(t *testing.T, flags ...string) *site {
	s := brokertest.StartSite(t, nil, append(flags, "--stream", "127.0.0.1:0")...)
	return &site{broker: s.Millrace, api: "http://guest:guest@" + s.HTTP, folders: []string{s.Millrace.Dir}}
}

func startCluster(t *testing.T, flags ...string) *site {
	const shards = 2
	// The long timeout keeps a busy machine from moving the leaders.
	cluster := brokertest.StartGroups(t, 3, shards+1, append(flags, "--stream", "127.0.0.1:0", "--cluster-election-timeout", "3s")...)
	s := siteAt(cluster, cluster.Nodes[0])
	s.shards = shards
	return s
}

// siteAt returns a cluster as the clients of one node see it.
func siteAt(cluster *brokertest.Cluster, n *brokertest.Node) *site {
	s := &site{broker: n.Broker, api: "http://guest:guest@" + n.HTTP}
	for _, n := range cluster.Nodes {
		s.folders = append(s.folders, n.Dir)
	}
	return s
}

// onEverySite runs a table on a node, and then on a cluster. The table starts its site.
func onEverySite(t *testing.T, table func(t *testing.T, start func() *site)) {
	brokertest.NeedsProcess(t)
	t.Run("node", func(t *testing.T) { table(t, func() *site { return startNode(t) }) })
	t.Run("cluster", func(t *testing.T) { table(t, func() *site { return startCluster(t) }) })
}

// cell is a virtual host with a client. Commands, paths and bodies may have $vhost and the other variables.
type cell struct {
	*brokertest.Client
	t         *testing.T
	owner     *testing.T // has made the cell, and outlasts the subtests that t may be
	site      *site
	vhost     string
	variables map[string]string
	socket    *corkedConn
}

func (s *site) newCell(t *testing.T) *cell {
	c := &cell{t: t, owner: t, site: s, vhost: fmt.Sprint("cell", s.hosts.Add(1))}
	c.variables = map[string]string{"vhost": c.vhost, "api": s.api}
	settings := "{}"
	if s.shards > 0 {
		settings = fmt.Sprintf(`{"shards":%d}`, s.shards)
	}
	c.must("PUT /api/vhosts/$vhost " + settings)
	c.must(`PUT /api/permissions/$vhost/guest {"configure":".*","write":".*","read":".*"}`)
	c.connect(c.vhost)
	return c
}

// connect gives the cell a new client in confirm mode.
func (c *cell) connect(vhost string) {
	c.Client = c.site.broker.As("guest", "guest", vhost).ConnectWith(c.t, amqp.Config{Dial: func(network, address string) (net.Conn, error) {
		conn, err := net.Dial(network, address)
		c.socket = &corkedConn{Conn: conn}
		return c.socket, err
	}})
	c.ConfirmMode()
}

func (c *cell) expand(line string) string {
	return os.Expand(line, func(name string) string { return c.variables[name] })
}

func isRequest(line string) bool { return strings.Contains(line, " /api/") }

// do runs a command line, or sends a request that is written as "METHOD /path body". It returns the output.
func (c *cell) do(line string) (string, error) {
	if line = c.expand(line); isRequest(line) {
		return c.request(line)
	}
	result := brokertest.Run(c.t, c.withPlace(strings.Fields(line))...)
	if result.Code != 0 {
		return "", fmt.Errorf("%s: exit code %d: %s%s", line, result.Code, result.Stdout, result.Stderr)
	}
	return result.Stdout, nil
}

// withPlace adds the flags for the cell's virtual host and broker to a command.
func (c *cell) withPlace(args []string) []string {
	if !slices.Contains([]string{"vhost", "audit", "user", "connection"}, args[0]) && !slices.Contains(args, "explain") {
		args = append(args, "--vhost", c.vhost)
	}
	switch {
	case slices.Contains(args, "--url"):
		return args
	case c.site.shards > 0: // a follower's folder may lack the latest records
		return append(args, "--url", c.site.api)
	}
	return append(args, "--data", c.site.broker.Dir)
}

func (c *cell) request(line string) (string, error) {
	method, rest, _ := strings.Cut(line, " ")
	path, body, _ := strings.Cut(rest, " ")
	answer, err := apitest.At(c.site.api).Fetch(c.t.Context(), method, path, body)
	if err == nil && strings.Contains(answer, `"kind":"error"`) {
		err = errors.New(answer)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", line, err)
	}
	return answer, nil
}

// must is do for a line that must succeed.
func (c *cell) must(line string) string {
	c.t.Helper()
	out, err := c.do(line)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

// number returns a field, such as "queues.orders", of the last JSON value in an output. A missing field is 0.
func (c *cell) number(output, field string) int {
	c.t.Helper()
	var value any
	for values := json.NewDecoder(strings.NewReader(output)); values.More(); {
		c.Must(values.Decode(&value))
	}
	for name := range strings.SplitSeq(field, ".") {
		object, _ := value.(map[string]any)
		value = object[name]
	}
	n, _ := value.(float64)
	return int(n)
}

// corkedConn can join writes, so that messages reach the broker at the same time however busy the machine is.
type corkedConn struct {
	net.Conn
	mu      sync.Mutex
	pending *bytes.Buffer // nil unless corked
}

func (c *corkedConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pending != nil {
		return c.pending.Write(p)
	}
	return c.Conn.Write(p)
}

func (c *corkedConn) cork() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = new(bytes.Buffer)
}

func (c *corkedConn) uncork() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, err := c.pending.WriteTo(c.Conn)
	c.pending = nil
	return err
}
