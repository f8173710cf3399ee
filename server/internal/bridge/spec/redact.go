package spec

import (
	"encoding/json"
	"strings"
)

// Hidden stands for a password that is not shown.
const Hidden = "****"

// Redact returns the JSON value of a parameter with [Hidden] in place of the passwords in its URIs. It returns null for a value that is
// not JSON.
func Redact(value string) string {
	v, _ := decode(value)
	values, _ := v.(map[string]any)
	for _, key := range []string{"src-uri", "dest-uri", "uri"} {
		switch uris := values[key].(type) {
		case string:
			values[key] = redactURI(uris, schemeIn(values))
		case []any:
			for i := range uris {
				text, _ := uris[i].(string)
				uris[i] = redactURI(text, schemeIn(values))
			}
		}
	}
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // it came from JSON
	return strings.TrimSpace(out.String())
}

// redactURI hides the user's password and the password of the key. It hides all of a malformed URI.
func redactURI(text, scheme string) string {
	if _, err := ParseURI(text, "", scheme); err != nil {
		return Hidden
	}
	text, query, hasQuery := strings.Cut(text, "?")
	if at := strings.LastIndexByte(text, '@'); at >= 0 {
		start := strings.Index(text, "://") + len("://")
		if user, _, hasPassword := strings.Cut(text[start:at], ":"); hasPassword {
			text = text[:start] + user + ":" + Hidden + text[at:]
		}
	}
	if !hasQuery {
		return text
	}
	options := strings.Split(query, "&")
	for i, option := range options {
		if strings.HasPrefix(option, "password=") {
			options[i] = "password=" + Hidden
		}
	}
	return text + "?" + strings.Join(options, "&")
}
