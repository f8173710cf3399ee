package contract

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// TestEveryKeyOfRabbitMQIsHarmlessOrRefused in cmd/millrace goes through all keys that set no flag.
var settingsCases = []defaultsCase{
	{name: "a line that would be passed over", alone: settingsRefuseLines},
	{name: "a variable that would be passed over", alone: settingsRefuseVariables},
	{name: "limits and policies of new hosts", alone: settingsLimitNewHosts},
}

// writeFile writes a file into a folder, and returns its path.
func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func settingsRefuseLines(t *testing.T) {
	dir := t.TempDir()
	check := "serve --print-config --config " + filepath.Join(dir, "rabbitmq.conf")
	for _, line := range []string{
		"backup-too = /backup", "tls-verfy = require", "include missing.conf", "default-pass =", "default-user = admin",
		"cluster_formation.classic_config.nodes.1 = rabbit@other", "default_user_tags.administrator = false", "default_permissions.read = ^app",
		"web_mqtt.ssl.verify = verify_peer", "management.disable_basic_auth = true", "trust_store.directory = /trusted",
		"http_dispatch.auth_backends.1 = http",
	} {
		writeFile(t, dir, "rabbitmq.conf", "heartbeat = 30\n"+line+"\n")
		if code, output := scopeRun(t, "", check); code == 0 || !strings.Contains(output, "rabbitmq.conf:2") {
			t.Errorf("%s: exit code %d: %.300s", line, code, output)
		}
	}
	writeFile(t, dir, "rabbitmq.conf", "raft.wal_max_size_bytes = 1000000\n")
	for text, starts := range map[string]bool{"%% nothing\n[].\n": true, "[{rabbit, [{auth_backends, [rabbit_auth_backend_http]}]}].": false} {
		writeFile(t, dir, "advanced.config", text)
		if code, output := scopeRun(t, "", check); (code == 0) != starts {
			t.Errorf("advanced.config %q: exit code %d: %.300s", text, code, output)
		}
	}
}

func settingsRefuseVariables(t *testing.T) {
	for variable, starts := range map[string]bool{
		"MILLRACE_CLUSTER_PEER=a,b,c": false, "MILLRACE_BACKUP_KEY_FILE=": false, "MILLRACE_DEFAULT_USER=admin": false, "RABBITMQ_SSL_VERIFY=verify_peer": false,
		"MILLRACE_PORT=tcp://10.0.0.1:5672": true, "MILLRACE_SERVICE_HOST=10.0.0.1": true, "MILLRACE_HOST=broker": true,
	} {
		if code, output := scopeRun(t, "", "serve --print-config --backup-to "+t.TempDir(), variable); (code == 0) != starts {
			t.Errorf("%s: exit code %d: %.300s", variable, code, output)
		}
	}
}

func settingsLimitNewHosts(t *testing.T) {
	b := brokertest.Start(t, t.TempDir(), "--config", writeFile(t, t.TempDir(), "rabbitmq.conf", `channel_max = 3
		default_limits.vhosts.1.pattern = ^tenant
		default_limits.vhosts.1.max_queues = 1
		default_policies.operator.short.vhost_pattern = ^tenant
		default_policies.operator.short.max_length = 2`))
	if most := b.Connect(t).Conn.Config.ChannelMax; most != 3 {
		t.Errorf("channel_max is %d", most)
	}
	for vhost, limited := range map[string]bool{"tenant1": true, "other": false} {
		b.Operate(t, "vhost", "add", vhost)
		b.Operate(t, "queue", "declare", "first", "--vhost", vhost)
		policies := b.Operate(t, "policy", "ls", "--operator", "--json", "--vhost", vhost)
		code, _ := scopeRun(t, "", "queue declare second --vhost "+vhost+" --data "+b.Dir)
		if (code != 0) != limited || strings.Contains(policies, `"max-length":2`) != limited {
			t.Errorf("%s: a second queue gives exit code %d; policies %s", vhost, code, policies)
		}
	}
}
