package mosquitto_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools/operate/mosquitto"
)

const hash = "$7$101$dHdlbHZlIGJ5dGVz$v/lj6L3NtZzRH+EyeyPkX06ZV2hBBVZqta7rtt0tD+UEtFehuQLthWWy1s9ZSdmRV5IZqoUymx/Udzry8Wtupw=="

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
	result, err := mosquitto.Migrate(mosquitto.Source{Passwords: []byte("ann:" + hash + "\ndora:" + hash), ACL: []byte(acl), VHost: "/"})
	data := result.Definitions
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
	if got := strings.Join(users, ","); got != "ann "+hash+",bob ,carl ,dora "+hash {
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
	result, err := mosquitto.Migrate(mosquitto.Source{Passwords: []byte("ann:" + hash), VHost: "shop"})
	data := result.Definitions
	if err != nil || !strings.Contains(string(data), `"topic_permissions": []`) || !strings.Contains(string(data), `"vhost": "shop"`) {
		t.Errorf("%s, %v", data, err)
	}
}

func TestLinesThatCannotBeConvertedAreNamed(t *testing.T) {
	_, err := mosquitto.Migrate(mosquitto.Source{
		Passwords: []byte("ann:secret\n:$7$a\nbob:$7$a\nbob:$7$b\n\xff:$7$a\ncarl:$7$0$a$b\ndora:$argon2id$v=19\n"),
		ACL:       []byte("topic read a\nuser ann\ntopic deny b\ntopic a#\npattern x%u\ntopics c\nuser\ntopic Deny b\ntopic a\xff\nuser a\x00b\n"),
	})
	if err == nil {
		t.Fatal("no error")
	}
	for _, want := range []string{
		`password file, line 1: the password of "ann" is not hashed`, "password file, line 2:", `line 3: the password hash of "bob" is damaged`,
		`line 4: user "bob" is listed twice`, `line 5: "\xff" contains`, `line 6: the password hash of "carl" must have`, `line 7: the password of "dora" is an Argon2`,
		`line 4: invalid topic filter "a#"`, `got "topics c"`, `got "user"`,
		`line 8: expected read`, `line 9: "a\xff" contains`, `line 10: "a\x00b" contains`, "the name of the virtual host",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in %v", want, err)
		}
	}
}

func TestAnonymousClientsGetAUserWithTheirRules(t *testing.T) {
	const rules = "topic read public/#\npattern read own/%u\npattern read own/%c\n"
	const allowed = `"read": "(?mosquitto) topic:public/# pattern:own/%c"`
	for _, test := range []struct{ passwords, acl, conf, given, want string }{
		{acl: rules, want: "guest"},
		{acl: "user guest\n" + rules, want: "guest"},
		{acl: rules, given: "nobody", want: "nobody"},
		{acl: rules + "user anonymous", passwords: "guest:" + hash, want: "anonymous-2"},
		{acl: rules, conf: "listener 1883\nallow_anonymous true", want: "anonymous"},
		{acl: rules, conf: "persistence true", want: "anonymous"},
		{acl: rules, conf: "listener 1883"},
		{acl: rules, conf: "per_listener_settings true\nlistener 1883\nallow_anonymous true\nlistener 1884"},
		{acl: "user ann\n" + rules},
	} {
		source := mosquitto.Source{Passwords: []byte(test.passwords), ACL: []byte(test.acl), AnonymousUser: test.given, VHost: "/"}
		if test.conf != "" {
			source.Config = readConfig(t, test.conf)
		}
		result, err := mosquitto.Migrate(source)
		data := result.Definitions
		if text := string(data); err != nil || strings.Contains(text, allowed) != (test.want != "") ||
			test.want != "" && !strings.Contains(text, fmt.Sprintf("%q,\n      \"password_hash\": \"$6$", test.want)) {
			t.Errorf("%+v: %v\n%s", test, err, data)
		}
	}
	if _, err := mosquitto.Migrate(mosquitto.Source{Passwords: []byte("ann:" + hash), AnonymousUser: "ann", VHost: "/"}); err == nil {
		t.Error("anonymous clients may take the name of a user with a password")
	}
}
