package contract

import (
	"os"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var importCases = []defaultsCase{
	{name: "definitions that would be skipped", inCell: importRefusesParts},
	{name: "an emptied folder of definitions", alone: importRefusesAnEmptyFolder},
	{name: "a restriction of Mosquitto", alone: importRefusesRestrictions},
	{name: "a revocation and the definitions file", alone: importKeepsRevocations},
}

func importRefusesParts(c *cell) {
	c.Declare("orders", brokertest.QueueSpec{Durable: true})
	for _, part := range []string{
		`"policies": [{"name": "p", "pattern": "", "apply_to": "streams", "definition": {"max-length-bytes": 1}}]`,
		`"policies": [{"name": "p", "pattern": "", "definition": {"max-length": 9, "only-from": "10.0.0.1"}}]`,
		`"topic-permissions": []`, `"firewall": []`, `"exchanges": [{"name": "x", "type": "x-lvc"}]`,
		`"queues": [{"name": "orders", "arguments": {"x-max-length": 3}}]`,
		`"bindings": [{"source": "amq.fanout", "destination": "ordrs", "destination_type": "queue"}]`,
		`"parameters": [{"component": "shovel", "name": "s", "value": {"src-queue": "orders"}}]`,
	} {
		if output, err := c.do("definitions import " + writeFile(c.t, c.t.TempDir(), "definitions.json", "{"+part+"}")); err == nil {
			c.t.Errorf("%s is imported: %s", part, output)
		}
	}
}

func importRefusesAnEmptyFolder(t *testing.T) {
	dir := t.TempDir()
	file := writeFile(t, dir, "users.json", `{"users": [{"name": "ann", "password": "secret"}]}`)
	b := brokertest.Start(t, t.TempDir(), "--definitions", dir)
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	b.Hangup(t, "definitions not applied")
	if users := b.Operate(t, "user", "ls"); !strings.Contains(users, "ann") {
		t.Errorf("users: %s", users)
	}
}

func importRefusesRestrictions(t *testing.T) {
	const bridge = "connection up\naddress 127.0.0.1\ntopic # out\n"
	for line, converts := range map[string]bool{
		"use_username_as_clientid true": false, "clientid_prefixes secure-": false, "crlfile revoked.pem": false, "max_qos 1": false,
		"retain_available false": false, "allow_zero_length_clientid false": false, "check_retain_source true": false, "protocol mqttsn": false,
		"psk_file keys": false, "acl_fle acl": false, bridge + "bridge_require_ocsp true": false, bridge + "bridge_capath /own": false,
		bridge + "bridge_tls_version tlsv1.3": false, bridge + "topic a/#/b in": false,
		"use_username_as_clientid false": true, "max_connections 10": true, "max_queued_messages 100": true, "websockets_headers_size 2048": true,
		bridge + "cleansession true": true,
	} {
		dir := t.TempDir()
		writeFile(t, dir, "mosquitto.conf", "listener 1883\nallow_anonymous true\n"+line+"\n")
		code, output := scopeRun(t, dir, "definitions mosquitto --config mosquitto.conf --settings millrace.conf users.json")
		if (code == 0) != converts || !converts && !strings.Contains(output, "mosquitto.conf, line") {
			t.Errorf("%q: exit code %d: %s", line, code, output)
		}
	}
}

func importKeepsRevocations(t *testing.T) {
	dir := t.TempDir()
	define := func(more string) string {
		return writeFile(t, dir, "definitions.json", `{"vhosts": [{"name": "/"}], "users": [{"name": "gone", "password": "known"},
			{"name": "shop", "password": "leaked", "tags": "administrator"}`+more+`],
			"permissions": [{"user": "shop", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"},
				{"user": "gone", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}]}`)
	}
	flags := []string{"--definitions", define("")}
	b := brokertest.Start(t, t.TempDir(), flags...)
	for _, line := range []string{"change_password shop fresh", "set_user_tags shop", "set_permissions shop ^$ .* ^$", "delete_user gone"} {
		if code, output := scopeRun(t, "", "rabbitmqctl "+line, "MILLRACE_DATA="+b.Dir); code != 0 {
			t.Fatal(output)
		}
	}
	define(`, {"name": "new", "password": "secret"}`)
	b = b.Restart(t, flags...)
	b.As("shop", "leaked", "/").WantNoLogin(t)
	b.As("shop", "fresh", "/").Connect(t)
	users, permissions := b.Operate(t, "user", "ls"), b.Operate(t, "permission", "ls")
	if strings.Contains(users, "gone") || strings.Contains(users, "administrator") || !strings.Contains(users, "new") || !strings.Contains(permissions, "^$") {
		t.Errorf("after the restart:\n%s%s", users, permissions)
	}
}
