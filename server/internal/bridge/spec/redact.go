package spec

import (
	"bytes"
	"encoding/json"
	"strings"
)

// Hidden stands for a password that is not shown.
const Hidden = "****"

// Redact returns the JSON value of a parameter with [Hidden] in place of the passwords in its URIs. It returns null for a value that is
// not JSON.
func Redact(value string) string {
	return mapURIs(value, func(_, uri, scheme string) string { return redactURI(uri, scheme) })
}

// KeepPasswords returns a new value of a parameter with the passwords of its present value in place of [Hidden]. A URI gets a password only
// if it has the same key, user and host as before.
func KeepPasswords(value, present string) string {
	if !strings.Contains(value, Hidden) {
		return value
	}
	known, logins := make(map[[2]string]string), make(map[[2]string]string) // by key and redacted text
	mapURIs(present, func(key, uri, scheme string) string {
		hidden := redactURI(uri, scheme)
		known[[2]string{key, hidden}], logins[[2]string{key, authorityOf(hidden)}] = uri, authorityOf(uri)
		return uri
	})
	kept := mapURIs(value, func(key, uri, _ string) string {
		if whole, ok := known[[2]string{key, uri}]; ok {
			return whole
		}
		if login, ok := logins[[2]string{key, authorityOf(uri)}]; ok {
			return login + uri[len(authorityOf(uri)):]
		}
		return uri
	})
	var stored bytes.Buffer
	json.HTMLEscape(&stored, []byte(kept)) // as the API stores values, so that an unchanged bridge does not restart
	return stored.String()
}

// authorityOf returns a URI without its path and options.
func authorityOf(uri string) string {
	uri, _, _ = strings.Cut(uri, "?")
	host := max(strings.LastIndexByte(uri, '@'), strings.Index(uri, "://")+len("://")-1) + 1
	if host > len(uri) {
		return uri
	}
	address, _, _ := strings.Cut(uri[host:], "/")
	return uri[:host] + address
}

// mapURIs returns the JSON value of a parameter with the results of f in place of its URIs.
func mapURIs(value string, f func(key, uri, scheme string) string) string {
	v, _ := decode(value)
	values, _ := v.(map[string]any)
	for _, key := range []string{"src-uri", "dest-uri", "uri"} {
		switch uris := values[key].(type) {
		case string:
			values[key] = f(key, uris, schemeIn(values))
		case []any:
			for i := range uris {
				text, _ := uris[i].(string)
				uris[i] = f(key, text, schemeIn(values))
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
