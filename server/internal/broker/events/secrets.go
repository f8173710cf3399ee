package events

import (
	"encoding/json"
	"regexp"
	"strings"
)

// hidden replaces a secret.
const hidden = "(hidden)"

var (
	secretName    = regexp.MustCompile(`(?i)pass(word|wd|phrase)|(^|[^a-z])(pass|pwd)$|secret|token|credential|(api|private|access)[-_. ]?key`)
	passwordInURI = regexp.MustCompile(`(://[^/:@\s]*:)[^/\s]*@`)
)

// withoutSecrets returns the JSON value of a global parameter as an event may carry it. It hides the passwords in URIs, and every value
// whose name suggests a secret.
func withoutSecrets(name, value string) string {
	decoder := json.NewDecoder(strings.NewReader(value))
	decoder.UseNumber()
	var v any
	if decoder.Decode(&v) != nil {
		v = hidden
	}
	text, _ := json.Marshal(hide(name, v)) // it was decoded from JSON
	return string(text)
}

func hide(name string, v any) any {
	if secretName.MatchString(name) {
		return hidden
	}
	switch v := v.(type) {
	case string:
		return passwordInURI.ReplaceAllString(v, "${1}"+hidden+"@")
	case []any:
		for i := range v {
			v[i] = hide("", v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = hide(name, v[name])
		}
	}
	return v
}
