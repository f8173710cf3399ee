package main_test

import (
	"bytes"
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/tools/command"
)

func TestEmptySecretStopsTheStart(t *testing.T) {
	const empty = ": the value is empty"
	for _, test := range []struct{ file, variable, flag, want string }{
		{file: "default-user = admin\ndefault-pass =", want: ":2: default-pass" + empty},
		{file: "default_pass = ''", want: ":1: default_pass" + empty},
		{file: "default_pass = #secret", want: ":1: default_pass" + empty},
		{file: "default_pass = $(SECRET)", variable: "SECRET", want: ":1: default_pass" + empty},
		{file: "default_pass = ' '", want: empty},
		{variable: "MILLRACE_DEFAULT_PASS", want: "MILLRACE_DEFAULT_PASS" + empty},
		{variable: "RABBITMQ_PASSWORD_FILE", want: "RABBITMQ_PASSWORD_FILE" + empty},
		{flag: "--default-pass=", want: "--default-pass" + empty},
		{file: "mqtt.default_pass =", want: empty},
		{flag: "--stomp-anonymous-pass=", want: empty},
		{variable: "MILLRACE_AMQP1_ANONYMOUS_PASS", want: empty},
		{flag: "--mqtt-sn-pass=", want: empty},
		{flag: "--auth-ldap-search-pass=", want: empty},
		{file: "backup-to = " + t.TempDir(), variable: "MILLRACE_BACKUP_KEY_FILE", want: empty},

		{file: "default-pass = secret", variable: "MILLRACE_DEFAULT_PASS"},
		{file: "default-pass =", flag: "--default-pass=secret"},
		{file: "backup-key-file ="},
	} {
		t.Run("", func(t *testing.T) {
			if test.variable != "" {
				t.Setenv(test.variable, "")
			}
			var out, warnings bytes.Buffer
			args := append([]string{"serve", "--print-config", "--config", writeConfig(t, test.file+"\n")}, strings.Fields(test.flag)...)
			command.Run(t.Context(), main.RootCommand(), command.Streams{Out: &out, Err: &warnings}, args)
			if got := warnings.String(); !strings.Contains(got, test.want) || test.want == "" && got != "" || (out.Len() == 0) != (test.want != "") {
				t.Errorf("%+v: got %q", test, got)
			}
		})
	}
}
