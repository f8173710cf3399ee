package contract

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var scopeCases = []defaultsCase{
	{name: "a word that would be passed over", alone: scopeRefusesWords},
	{name: "a leftover data folder", alone: scopeKeepsOneOrder},
	{name: "the default file of rabbitmqadmin", alone: scopeReadsAdminFile},
	{name: "an upstream for a queue with a policy", alone: scopeKeepsThePolicy},
}

// scopeRun runs the program in an empty home folder, unless the variables name another.
func scopeRun(t *testing.T, dir, line string, variables ...string) (code int, output string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), brokertest.Binary(t), strings.Fields(line)...)
	cmd.Dir, cmd.Env = dir, append([]string{"HOME=" + t.TempDir()}, variables...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return cmd.ProcessState.ExitCode(), string(out)
}

// scopeBroker starts a broker with one message in the queue orders, and returns the URL of its API.
func scopeBroker(t *testing.T, dir, body string) (b *brokertest.Broker, url string) {
	address := brokertest.FreeAddress(t, "127.0.0.1")
	b = brokertest.Start(t, dir, "--http", address)
	b.Operate(t, "queue", "declare", "orders")
	b.Operate(t, "queue", "publish", "orders", body)
	return b, "http://guest:guest@" + address
}

func scopeRefusesWords(t *testing.T) {
	b, _ := scopeBroker(t, t.TempDir(), "kept")
	data := "MILLRACE_DATA=" + b.Dir
	for _, line := range []string{
		"rabbitmqctl -n rabbit@127.0.0.2 purge_queue orders", "rabbitmqctl --node=staging@localhost purge_queue orders",
		"rabbitmqctl --node= purge_queue orders", "rabbitmq-diagnostics -n rabbit@127.0.0.2 ping",
		"rabbitmqctl purge_queue orders staging", "rabbitmqctl purge_queue orders --if-unused", "rabbitmqctl delete_user guest ann",
		"rabbitmqctl delete_user guest -p staging", "rabbitmqctl clear_user_limits guest max-chanels",
		"rabbitmqadmin delete queue name=orders vhots=staging", "rabbitmqadmin delete queue name=other name=orders",
		"rabbitmqadmin queues delete --name orders --dry-run", "rabbitmqadmin list queues vhost=staging",
		"queue purge orders --url=",
	} {
		if code, output := scopeRun(t, "", line, data); code == 0 {
			t.Errorf("%s succeeds: %s", line, output)
		}
	}
	for variable, line := range map[string]string{
		"RABBITMQ_NODENAME=rabbit@127.0.0.2": "rabbitmqctl purge_queue orders", "RABBITMQADMIN_VHOTS=staging": "rabbitmqadmin delete queue name=orders",
	} {
		if code, output := scopeRun(t, "", line, data, variable); code == 0 {
			t.Errorf("%s %s succeeds: %s", variable, line, output)
		}
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for _, node := range []string{"rabbit", "rabbit@localhost", "millrace@localhost", "rabbit@127.0.0.1", "rabbit@" + host} {
		if code, output := scopeRun(t, "", "rabbitmqctl -s list_queues -n "+node, data); code != 0 || output != "orders\t1\n" {
			t.Errorf("-n %s: exit code %d: %s", node, code, output)
		}
	}
}

func scopeKeepsOneOrder(t *testing.T) {
	dir := t.TempDir()
	scopeBroker(t, filepath.Join(dir, "millrace-data"), "leftover")
	named, url := scopeBroker(t, t.TempDir(), "named")
	named.Operate(t, "queue", "declare", "only-there")
	named.Operate(t, "queue", "publish", "only-there", "x")
	for _, line := range []string{"log cat --queue orders", "log queue orders"} {
		if code, output := scopeRun(t, dir, line, "MILLRACE_URL="+url); code != 0 || !strings.Contains(output, "named") {
			t.Errorf("%s: exit code %d: %s", line, code, output)
		}
	}
	if code, output := scopeRun(t, dir, "log ls", "MILLRACE_URL="+url); code != 0 || !strings.Contains(output, "queue only-there") {
		t.Errorf("log ls does not list the files of the named broker: exit code %d: %s", code, output)
	}
}

func scopeReadsAdminFile(t *testing.T) {
	local, _ := scopeBroker(t, t.TempDir(), "kept")
	staging, url := scopeBroker(t, t.TempDir(), "deleted")
	home := t.TempDir()
	file := "[default]\nhostname = 127.0.0.1\nport = " + url[strings.LastIndex(url, ":")+1:] + "\n"
	if err := os.WriteFile(filepath.Join(home, ".rabbitmqadmin.conf"), []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	if code, output := scopeRun(t, "", "rabbitmqadmin delete queue name=orders", "HOME="+home, "MILLRACE_DATA="+local.Dir); code != 0 {
		t.Fatal(output)
	}
	if here, there := local.Operate(t, "queue", "ls", "--json"), staging.Operate(t, "queue", "ls", "--json"); here == "" || there != "" {
		t.Errorf("the local broker has %q, and the file's %q", here, there)
	}
}

func scopeKeepsThePolicy(t *testing.T) {
	old, _ := scopeBroker(t, t.TempDir(), "federated")
	b := brokertest.Start(t, t.TempDir())
	c := b.Connect(t)
	for _, line := range []string{
		"queue declare orders", "queue declare failed", "binding add amq.fanout failed",
		"policy set keep-failures ^orders$ dead-letter-exchange=amq.fanout", "bridge add upstream old " + old.URL + " --queues ^orders$",
	} {
		b.Operate(t, strings.Fields(line)...)
	}
	orders, failed := c.NewConsumer("orders", brokertest.ConsumerSpec{}), c.NewConsumer("failed", brokertest.ConsumerSpec{})
	c.Must(orders.WantBodies("federated")[0].Reject(false))
	failed.WantBodies("federated")

	b.Operate(t, "bridge", "delete", "old")
	c.Send("", "orders", "local")
	c.Must(orders.WantBodies("local")[0].Reject(false))
	failed.WantBodies("local")
}
