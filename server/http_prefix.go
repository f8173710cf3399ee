package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"github.com/millrace-mq/millrace/internal/transport/httpconn"
)

// pathPrefix is the path below which the management API and the console are served: empty, or like /a/b.
type pathPrefix string

func (c *Config) pathPrefix() pathPrefix {
	if prefix := strings.Trim(c.HTTPPathPrefix, "/"); prefix != "" {
		return pathPrefix("/" + prefix)
	}
	return ""
}

// plainPath matches the paths that need no escaping in URLs and cookies, and that clients do not shorten.
var plainPath = regexp.MustCompile(`^(/\.*[\w~@:+=,!$&-][\w.~@:+=,!$&-]*)*$`)

func (p pathPrefix) validate() error {
	if !plainPath.MatchString(string(p)) {
		return fmt.Errorf("invalid path prefix %q; use a path such as /mq or /tools/mq, without spaces or escapes", p)
	}
	return nil
}

// strip removes the prefix before next sees a request, so that routes and the relay to the leader need not know it. Probes also answer
// without the prefix.
func (p pathPrefix) strip(next http.HandlerFunc) http.HandlerFunc {
	if p == "" {
		return next
	}
	prefix := string(p)
	stripped := http.StripPrefix(prefix, next)
	return func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.EscapedPath(); {
		case strings.HasPrefix(path, prefix+"/"):
			stripped.ServeHTTP(w, r)
		case probes[path] != nil:
			next(w, r)
		case path == "/" || path == prefix: // the console's relative links need the final slash
			defer httpconn.Of(r).AwaitRequest()
			http.Redirect(w, r, (&url.URL{Path: prefix + "/", RawQuery: r.URL.RawQuery}).String(), http.StatusFound)
		default:
			defer httpconn.Of(r).AwaitRequest()
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusNotFound)
			_ = json.NewEncoder(w).Encode(map[string]string{ // the client may have gone
				"error": "Object Not Found", "reason": "not found; this broker's management API is at " + prefix + "/api/",
			})
		}
	}
}
