package peer

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestParseList(t *testing.T) {
	for list, want := range map[string]string{
		"a:5680,b:1,c":                    "[{a a:5680} {b b:1} {c c:5680}]",
		" mq-0.mq, mq-1.mq ,\n":           "[{mq-0.mq mq-0.mq:5680} {mq-1.mq mq-1.mq:5680}]",
		"a=127.0.0.1:1 b=127.0.0.1:2 c=h": "[{a 127.0.0.1:1} {b 127.0.0.1:2} {c h:5680}]",
		"[::1]:7,[::2],fe80::3":           "[{::1 [::1]:7} {::2 [::2]:5680} {fe80::3 [fe80::3]:5680}]",
	} {
		if got, err := ParseList(list); err != nil || fmt.Sprint(got) != want {
			t.Errorf("%q: got %v, %v; want %s", list, got, err, want)
		}
	}
	for list, want := range map[string]string{
		" , ":          "is empty",
		"h:1,h:2":      `two peers are named "h"`,
		"a=h,b=H:5680": "the same address",
		"a:0":          "from 1 to 65535",
		"a:amqp":       "from 1 to 65535",
		":5680":        "expected HOST",
		"tcp://a:5680": "expected HOST",
		"tcp://a":      "expected HOST",
		"a:1;b:2":      "expected HOST",
		"rabbit@a":     "expected HOST",
		"0.0.0.0:5680": "--cluster-listen",
		"=a":           "a name consists of",
		"a/b=c":        "a name consists of",
	} {
		if got, err := ParseList(list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want an error with %q", list, got, err, want)
		}
	}
}

func readSecretsOf(t *testing.T, content string) ([][]byte, error) {
	file := filepath.Join(t.TempDir(), "secret")
	check(t, os.WriteFile(file, []byte(content), 0o644))
	return ReadSecrets(file)
}

func TestSecretsAreReadHoweverTheFileWasSaved(t *testing.T) {
	one, two := NewSecret(), NewSecret()
	utf16 := "\xff\xfe" + strings.Join(strings.Split(one+"\r\n"+two+"\r\n", ""), "\x00") + "\x00"
	for name, content := range map[string]string{
		"no last line end": one + "\n" + two,
		"CRLF":             one + "\r\n" + two + "\r\n",
		"CR":               one + "\r" + two + "\r",
		"joined, with BOM": "\ufeff" + one + "\n\ufeff" + two + "\n",
		"UTF-16":           utf16,
		"spaces":           "\n \t" + one + " \u00a0\n\n" + two + "\u200b\n\n",
		"quotes":           `"` + one + "\" \r\n'" + two + "'\n",
		"comments":         "# the secret of the production cluster, since May\n" + one + "\n#next\n" + two + "\n",
	} {
		if got, err := readSecretsOf(t, content); err != nil || fmt.Sprintf("%s", got) != fmt.Sprint([]string{one, two}) {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}

func TestBadSecretFilesAreRefusedWithoutShowingThem(t *testing.T) {
	secret := NewSecret()
	for content, want := range map[string]string{
		"\n":                                "found 0",
		strings.Repeat(secret+"\n", 3):      "found 3",
		secret[:31]:                         "secret 1 has 31 bytes",
		secret + "\n" + secret[:24]:         "secret 2 has 24 bytes",
		secret + "\x9f\x01":                 "printable text",
		strings.Repeat(secret, 1<<10) + "!": "too large",
	} {
		if _, err := readSecretsOf(t, content); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), secret[:16]) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}
