package measure

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/scratch"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

const haproxyDefaults = `defaults
  mode tcp
  balance roundrobin
  option redispatch
  timeout connect 5s
  timeout check 5s
  timeout client 1h
  timeout server 1h
  default-server inter 500ms
`

// endpoints are the addresses of a node or of the load balancer. If a node has http, the load balancer asks /health/ready there.
type endpoints struct{ amqp, mqtt, http string }

// findHAProxy also looks in /usr/sbin, which Debian puts only on root's PATH.
func findHAProxy() (string, error) {
	if path, err := exec.LookPath("haproxy"); err == nil {
		return path, nil
	}
	return exec.LookPath("/usr/sbin/haproxy")
}

// withHAProxy starts a load balancer for the nodes, calls use, and kills it.
func withHAProxy(ctx context.Context, folder *scratch.Folder, nodes []endpoints, use func(front endpoints) error) error {
	path, err := findHAProxy()
	if err != nil {
		return err
	}
	var ports proc.Ports
	defer ports.Release()
	var front endpoints
	if err := ports.Assign("127.0.0.1", &front.amqp, &front.mqtt); err != nil {
		return err
	}
	config := haproxyDefaults +
		listenSection("amqp", front, nodes, func(e endpoints) string { return e.amqp }) +
		listenSection("mqtt", front, nodes, func(e endpoints) string { return e.mqtt })
	file := filepath.Join(folder.Path, "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}
	cmd := exec.Command(path, "-db", "-n", "100", "-f", file)
	workIn(folder)(cmd)
	p, err := proc.Start(cmd)
	if err != nil {
		return err
	}
	defer p.Kill()
	if err := p.AwaitAMQP(ctx, front.amqp); err != nil {
		return err
	}
	return use(front)
}

func listenSection(name string, front endpoints, nodes []endpoints, address func(endpoints) string) string {
	lines := []string{"listen " + name, "bind " + address(front)}
	if nodes[0].http != "" {
		lines = append(lines, "option httpchk GET /health/ready")
	}
	for i, n := range nodes {
		server := fmt.Sprintf("server node%d %s check", i+1, address(n))
		if _, port, err := net.SplitHostPort(n.http); err == nil {
			server += " port " + port
		}
		lines = append(lines, server)
	}
	return strings.Join(lines, "\n  ") + "\n"
}
