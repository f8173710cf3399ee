package bucket

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// keysFrom returns the access key and the secret key of a credentials file.
func keysFrom(t *testing.T, text, profile string) (string, error) {
	file := filepath.Join(t.TempDir(), "credentials")
	must(t, os.WriteFile(file, []byte(text), 0o600))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", file)
	t.Setenv("AWS_PROFILE", profile)
	source, err := Config{}.credentials()
	must(t, err)
	keys, err := source.GetWithContext(nil)
	return keys.AccessKeyID + " " + keys.SecretAccessKey, err
}

func TestCredentialsFilesAreReadAsPeopleSaveThem(t *testing.T) {
	const key = "[default]\naws_access_key_id = key\naws_secret_access_key = "
	const plain = key + "s#e;c=\n"
	for name, c := range map[string]struct{ text, profile, secret string }{
		"plain":               {text: plain},
		"Notepad":             {text: "\ufeff" + strings.ReplaceAll(plain, "\n", "\r\n")},
		"PowerShell":          {text: "\xff\xfe" + strings.Join(strings.Split(plain, ""), "\x00") + "\x00"},
		"indented":            {text: strings.ReplaceAll(plain, "\n", " \n\t")},
		"comments":            {text: "# aws_access_key_id = old\n; more\n" + key + "s#e;c= # since May\n#aws_secret_access_key = old"},
		"quoted":              {text: key + `"a #b" ; note`, secret: "a #b"},
		"single quotes":       {text: key + "'a #b'\t# note", secret: "a #b"},
		"special characters":  {text: key + "#`%(x)s'\"\\\n[other]", secret: "#`%(x)s'\"\\"},
		"another profile":     {text: key + "wrong\n" + strings.Replace(plain, "[default]", "[ mq ] # ours", 1), profile: "mq"},
		"as in a config file": {text: strings.Replace(plain, "default", "profile mq", 1) + key + "wrong", profile: "mq"},
	} {
		if got, err := keysFrom(t, c.text, c.profile); err != nil || got != "key "+cmp.Or(c.secret, "s#e;c=") {
			t.Errorf("%s: got %q and error %v", name, got, err)
		}
	}
}

func TestAnUnusableCredentialsFileIsNamed(t *testing.T) {
	for text, cause := range map[string]string{
		"[other]\naws_access_key_id = key\naws_secret_access_key = " + secret: `credentials has no aws_access_key_id and aws_secret_access_key for profile "default"`,
		"[default]\naws_secret_access_key = " + secret:                        "credentials needs both",
	} {
		_, err := keysFrom(t, text, "")
		wantError(t, err, cause)
	}
	_, err := keysFrom(t, "[default]\naws_access_key_id = key\naws_secret_access_key = "+secret, "")
	must(t, err)
	config := mock(t, refuse(403, "SignatureDoesNotMatch"))
	config.AccessKey, config.SecretKey = "", ""
	wantError(t, Check(t.Context(), open(t, "s3://backups", config)), `the secret key (of profile "default" in /`)
}

func TestAMalformedCredentialsFileIsRefusedWithoutShowingIt(t *testing.T) {
	const plain = "[default]\naws_access_key_id = key\naws_secret_access_key = " + secret
	config := filepath.Join(t.TempDir(), "config")
	must(t, os.WriteFile(config, []byte(plain), 0o600))
	t.Setenv("AWS_CONFIG_FILE", config) // its keys must not be used instead
	for name, text := range map[string]string{
		"no equals sign":        strings.ReplaceAll(plain, "=", ""),
		"an open section":       "[" + secret,
		"an open quote":         strings.Replace(plain, secret, "`"+secret, 1),
		"carriage returns":      strings.ReplaceAll(plain, "\n", "\r"),
		"shell variables":       "export AWS_ACCESS_KEY_ID=key\nexport AWS_SECRET_ACCESS_KEY=" + secret,
		"UTF-16 without a mark": strings.Join(strings.Split(plain, ""), "\x00") + "\x00",
	} {
		_, err := keysFrom(t, text, "")
		if err == nil || !strings.Contains(err.Error(), "credentials is not an INI file in UTF-8") || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestAProfileMayNameAProgram(t *testing.T) {
	got, err := keysFrom(t, "[default]\n"+`credential_process = echo {"Version":1,"AccessKeyId":"key","SecretAccessKey":"s"}`, "")
	if got != "key s" {
		t.Errorf("got %q and error %v", got, err)
	}
}

func TestVariablesMayEndWithANewline(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "key\r")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "s\n")
	if got, err := keysFrom(t, "", ""); got != "key s" {
		t.Errorf("got %q and error %v", got, err)
	}
}
