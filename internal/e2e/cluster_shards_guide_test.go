package e2e_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// `make clients` installs the Node client, and runs this test with it.
func TestGuideSpreadsASuperStreamOverShards(t *testing.T) {
	t.Parallel()
	c := brokertest.StartGroups(t, 3, 5, shardFlags...)
	m, next := newReaderMachine(t), guideExamples(t, "shards.md")
	m.env = []string{"MILLRACE_DATA=" + c.Nodes[0].Dir}
	m.await(next(), "")
	list := next()
	for language, command := range map[string][]string{"go": {"go", "run"}, "js": {"node"}} {
		for _, way := range []string{"directly", "behind haproxy"} {
			t.Run(language+" "+way, func(t *testing.T) {
				if language == "js" && exec.Command("node", "-e", `require("rabbitmq-stream-js-client")`).Run() != nil {
					lane.RunByClients(t)
				}
				address, swaps := c.Nodes[1].StreamAddress(t), []string{}
				if way != "directly" {
					address, swaps = balanceStreams(t, c), []string{"// Behind a load balancer: ", ""}
				}
				_, port, _ := net.SplitHostPort(address)
				ctx, cancel := context.WithTimeout(t.Context(), brokertest.ClusterTimeout)
				defer cancel()
				file := saveExample(t, language, strings.NewReplacer(append(swaps, "5552", port)...))
				cmd := exec.CommandContext(ctx, command[0], append(command[1:], file)...)
				cmd.WaitDelay = brokertest.Timeout
				if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "read 1000 orders") {
					t.Fatalf("%v:\n%s", err, out)
				}
				m.run(list, "orders-11")
				untilAnswered(t, c.Nodes[0], http.MethodDelete, "/api/stream/super-streams/events/orders", nil, nil)
			})
		}
	}
}

// saveExample writes the guide's program in a language to a file, and returns its path.
func saveExample(t *testing.T, language string, swaps *strings.Replacer) string {
	page, err := os.ReadFile("../../docs/shards.md")
	check(t, err)
	program := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindSubmatch(page)[1]
	file := filepath.Join(t.TempDir(), "example."+language)
	check(t, os.WriteFile(file, []byte(swaps.Replace(string(program))), 0o600))
	return file
}

// balanceStreams starts haproxy in front of the nodes' stream ports, and returns its address.
func balanceStreams(t *testing.T, c *brokertest.Cluster) string {
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skip("needs haproxy")
	}
	address, file := brokertest.FreeAddress(t, "127.0.0.1"), filepath.Join(t.TempDir(), "haproxy.cfg")
	config := "listen streams\n mode tcp\n balance roundrobin\n timeout connect 5s\n timeout client 1h\n timeout server 1h\n bind " + address + "\n"
	for i, n := range c.Nodes {
		config += fmt.Sprintf(" server node%d %s\n", i, n.StreamAddress(t))
	}
	check(t, os.WriteFile(file, []byte(config), 0o600))
	brokertest.StartProcess(t, exec.Command("haproxy", "-db", "-n", "200", "-f", file))
	brokertest.Eventually(t, "haproxy", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return address
}
