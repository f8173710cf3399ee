package main_test

import (
	"bytes"
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/tools/command"
)

func TestEmptySecretDrawsAWarning(t *testing.T) {
	const guest = ` is empty; a new data folder's administrator gets the password`
	for _, test := range []struct{ file, variable, flag, want string }{
		{file: "default-user = admin\ndefault-pass =", want: ":2: default-pass" + guest},
		{file: "default_pass = ''", want: ":1: default_pass" + guest},
		{file: "default_pass = #secret", want: ":1: default_pass" + guest},
		{file: "default_pass = $(SECRET)", variable: "SECRET", want: ":1: default_pass" + guest},
		{file: "default_pass = ' '", want: "white space"},
		{variable: "MILLRACE_DEFAULT_PASS", want: "MILLRACE_DEFAULT_PASS" + guest},
		{variable: "RABBITMQ_PASSWORD_FILE", want: "RABBITMQ_PASSWORD_FILE" + guest},
		{flag: "--default-pass=", want: "--default-pass" + guest},
		{file: "mqtt.default_pass =", want: "mqtt.default_pass is empty; the password"},
		{flag: "--stomp-anonymous-pass=", want: "is used instead"},
		{variable: "MILLRACE_AMQP1_ANONYMOUS_PASS", want: "is used instead"},
		{flag: "--mqtt-sn-pass=", want: "no password is set"},
		{flag: "--auth-ldap-search-pass=", want: "no password is set"},
		{file: "backup-to = " + t.TempDir(), variable: "MILLRACE_BACKUP_KEY_FILE", want: "the backup is not encrypted"},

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
			if got := warnings.String(); !strings.Contains(got, test.want) || test.want == "" && got != "" || out.Len() == 0 {
				t.Errorf("%+v: got %q", test, got)
			}
		})
	}
}
