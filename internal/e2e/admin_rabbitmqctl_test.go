package e2e_test

import (
	"bytes"
	"errors"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// ctlCommands are the commands that scripts use, in dependency order. Scripts
// read the -q output and the exit code.
const ctlCommands = `
add_user ann secret
add_user ann secret
set_user_tags ann monitoring policymaker
-s list_users
authenticate_user ann secret
authenticate_user ann wrong
add_vhost shop
add_vhost shop
trace_on -p shop
list_vhosts name tracing
trace_off -p shop
set_permissions -p shop ann a b c
list_permissions -p shop
list_user_permissions ann
list_user_permissions nobody
clear_permissions -p shop ann
set_policy p ^q {"max-length":5} --priority 1 --apply-to queues
list_policies
clear_policy p
clear_policy p
list_queues
list_exchanges
list_connections
set_vhost_limits -p shop {"max-queues":5}
list_vhost_limits -p shop
clear_vhost_limits -p shop
set_user_limits ann {"max-channels":5}
list_user_limits --user ann
set_topic_permissions ann amq.topic a b
list_user_topic_permissions ann
set_parameter nothing x {"a":1}
set_parameter -p shop vhost-limits limits {"max-queues":7}
list_parameters -p shop
clear_parameter -p shop vhost-limits limits
clear_parameter -p shop vhost-limits limits
set_global_parameter mine {"a":[1,"b"]}
set_global_parameter mine text
clear_global_parameter mine
clear_global_parameter mine
set_cluster_name the-shop
set_vhost_tags shop a b
list_vhosts name tags
purge_queue nothing
delete_queue nothing
delete_vhost shop
delete_vhost shop
delete_user ann
nonsense
add_user
await_startup
list_queues --formatter json
`

// seen runs cmd and returns the result that a script sees, ignoring the order
// of lists.
func seen(cmd *exec.Cmd) string {
	var out bytes.Buffer
	cmd.Stdout = &out
	code := 0
	if err := cmd.Run(); err != nil {
		exit, ok := errors.AsType[*exec.ExitError](err)
		if !ok {
			return err.Error()
		}
		code = exit.ExitCode()
	}
	lines := strings.Split(regexp.MustCompile(`\S+@localhost`).ReplaceAllString(out.String(), "NODE"), "\n")
	slices.Sort(lines)
	return strings.TrimSpace(strings.Join(lines, "\n")) + "\nexit code " + string(rune('0'+code/10)) + string(rune('0'+code%10))
}

// ctlDifferences lists the commands whose result differs from RabbitMQ's, by major version, and why.
var ctlDifferences = map[int]map[string]string{
	3: {"purge_queue nothing": "the exit code is 65, as in RabbitMQ 4; in 3.10 it is 69"},
	4: {"list_exchanges": "RabbitMQ 4 also has amq.rabbitmq.log"},
}

func TestRabbitmqctlIsAsScriptsKnowIt(t *testing.T) {
	b := brokertest.Start(t, t.TempDir())
	ours := make(map[int]string)
	lines := strings.Split(strings.TrimSpace(ctlCommands), "\n")
	for i, line := range lines {
		ours[i] = seen(exec.Command(brokertest.Binary(t), append([]string{"rabbitmqctl", "-q", "--data", b.Dir}, strings.Fields(line)...)...))
	}
	for line, want := range map[string]string{
		"ping": "Ping succeeded\nexit code 00", "check_running": "fully booted and running\nexit code 00", "check_local_alarms": "reported no local alarms\nexit code 00",
		"check_port_listener 1": "exit code 69", "status": "exit code 00", "listeners": "protocol: amqp, purpose: AMQP 0-9-1 and AMQP 1.0\nexit code 00",
	} {
		got := seen(exec.Command(brokertest.Binary(t), append([]string{"rabbitmq-diagnostics", "-q", "--data", b.Dir}, strings.Fields(line)...)...))
		if !strings.HasSuffix(got, want) {
			t.Errorf("rabbitmq-diagnostics %s: %s", line, got)
		}
	}
	if got := seen(exec.Command(brokertest.Binary(t), "rabbitmqctl", "--data", t.TempDir(), "status")); got != "\nexit code 69" {
		t.Errorf("without a broker: %s", got)
	}
	home := proc.RabbitMQHome()
	if home == "" || testing.Short() {
		t.Skip("not compared: rabbitmq-server is not installed")
	}
	r, differences := brokertest.StartRabbitMQ(t, home), ctlDifferences[4]
	if isRabbitMQ3(home) {
		differences = ctlDifferences[3]
	}
	for i, line := range lines {
		want := seen(exec.Command(r.Ctl, strings.Fields(line)...)) // with -q
		known := differences[line] != ""
		if (ours[i] != want) != known {
			t.Errorf("rabbitmqctl %s\nMillrace: %s\nRabbitMQ: %s\nknown as a difference: %t", line, ours[i], want, known)
		}
	}
}
