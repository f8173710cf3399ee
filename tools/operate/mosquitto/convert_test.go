package mosquitto_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools/operate/mosquitto"
)

const acl = `# everybody else
pattern write devices/%c/up
pattern read devices/%u/#

user ann
topic read plant/+/temperature
topic write $state/ann
topic readwrite alarm 1.5%

user bob
topic #
user carl
`

// The tests of package access check what the permissions allow.
func TestACLBecomesTopicPermissions(t *testing.T) {
	data, err := mosquitto.Convert(mosquitto.Source{Passwords: []byte("ann:$7$a\ndora:$6$b\n"), ACL: []byte(acl), VHost: "/"})
	if err != nil {
		t.Fatal(err)
	}
	var all struct {
		Users []struct {
			Name         string
			PasswordHash string `json:"password_hash"`
		}
		Topics []struct{ User, Write, Read string } `json:"topic_permissions"`
	}
	if err := json.Unmarshal(data, &all); err != nil {
		t.Fatal(err)
	}
	var users []string
	for _, u := range all.Users {
		users = append(users, u.Name+" "+u.PasswordHash)
	}
	if got := strings.Join(users, ","); got != "ann $7$a,bob ,carl ,dora $6$b" {
		t.Errorf("users are %s", got)
	}
	const up, down = " pattern:devices/%c/up", " pattern:devices/%u/#"
	want := []struct{ User, Write, Read string }{
		{"ann", "(?mosquitto) topic:$state/ann topic:alarm%201.5%25" + up, "(?mosquitto) topic:plant/+/temperature topic:alarm%201.5%25" + down},
		{"bob", "(?mosquitto) topic:#" + up, "(?mosquitto) topic:#" + down},
		{"carl", "(?mosquitto)" + up, "(?mosquitto)" + down},
		{"dora", "(?mosquitto)" + up, "(?mosquitto)" + down},
	}
	if !slices.Equal(all.Topics, want) {
		t.Errorf("got  %q\nwant %q", all.Topics, want)
	}
}

func TestWithoutACLEverythingIsAllowed(t *testing.T) {
	data, err := mosquitto.Convert(mosquitto.Source{Passwords: []byte("ann:$7$a\n"), VHost: "shop"})
	if err != nil || !strings.Contains(string(data), `"topic_permissions": []`) || !strings.Contains(string(data), `"vhost": "shop"`) {
		t.Errorf("%s, %v", data, err)
	}
}

func TestLinesThatCannotBeConvertedAreNamed(t *testing.T) {
	_, err := mosquitto.Convert(mosquitto.Source{
		Passwords: []byte("ann:secret\n:$7$a\nbob:$7$a\nbob:$7$b\n\xff:$7$a\n"),
		ACL:       []byte("topic read a\nuser ann\ntopic deny b\ntopic a#\npattern x%u\ntopics c\nuser\ntopic Deny b\ntopic a\xff\nuser a\x00b\n"),
	})
	if err == nil {
		t.Fatal("no error")
	}
	for _, want := range []string{
		"passwords, line 1: the password of ann is not hashed", "passwords, line 2:", "ACL, line 1: clients without a user name", "ACL, line 3: nothing can be denied",
		"ACL, line 4: a# is no topic filter", "ACL, line 5: x%u:", `ACL, line 6: "topics c"`, `ACL, line 7: "user"`,
		"passwords, line 4: bob has a password already", `passwords, line 5: "\xff" has`,
		`ACL, line 8: "Deny" is not read`, `ACL, line 9: "a\xff" has`, `ACL, line 10: "a\x00b" has`,
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in %v", want, err)
		}
	}
}
