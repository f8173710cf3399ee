package admin

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
)

var (
	errSettingChanged = &failure{http.StatusPreconditionFailed, "precondition_failed", "it has been changed since you read it; nothing was saved"}
	errSettingDeleted = &failure{http.StatusPreconditionFailed, "precondition_failed", "it has been deleted since you read it; nothing was saved"}
	errSettingExists  = &failure{http.StatusPreconditionFailed, "precondition_failed", "one with this name exists already; nothing was saved"}
)

// settingsAt returns the function that reads the settings behind a path, or nil if they have no ETag.
func settingsAt(path string) func(*request) (any, error) {
	switch path {
	case "/api/policies/{vhost}/{policy}":
		return showPolicy
	case "/api/operator-policies/{vhost}/{policy}":
		return showOperatorPolicy
	case "/api/parameters/{component}/{vhost}/{parameter}":
		return showParameter
	case "/api/global-parameters/{parameter}":
		return showGlobalParameter
	case "/api/users/{user}":
		return showUser
	case "/api/permissions/{name}/{user}":
		return showPermission
	case hostPath, "/api/vhosts/{name}":
		return func(r *request) (any, error) {
			if v, ok := r.api.Broker.Access().VHost(cmp.Or(r.names["vhost"], r.names["name"])); ok {
				return []any{v.ID, hostValues(v)}, nil
			}
			return nil, notFound
		}
	}
	return nil
}

// etag returns the ETag of the path's settings, or "" if there are none. It depends only on what the user sees, so it reveals no password.
func (r *request) etag() string {
	if read := settingsAt(r.path); read != nil {
		if settings, err := read(r); err == nil {
			return `"` + versionOf(settings) + `"`
		}
	}
	return ""
}

func versionOf(settings any) string {
	text, _ := json.Marshal(settings) // the API shows them as JSON
	sum := sha256.Sum256(text)
	return fmt.Sprintf("%x", sum[:12])
}

// guarded gives an endpoint that shows settings its ETag, and one that changes them their lock and its preconditions.
func guarded(e endpoint) endpoint {
	serve := e.serve
	if e.method == get && settingsAt(e.path) != nil {
		e.serve = func(r *request) (any, error) {
			tag := r.etag() // first: if the settings change meanwhile, a PUT with this tag fails
			answer, err := serve(r)
			if err == nil && tag != "" && !r.live {
				r.header.Set("ETag", tag)
			}
			return answer, err
		}
	} else if settingTitles[e.method+" "+e.path] != "" {
		e.serve = func(r *request) (any, error) {
			defer r.unlockSettings()
			if err := r.guardSettings(); err != nil {
				return nil, err
			}
			return serve(r)
		}
	}
	return e
}

// guardSettings checks the request's preconditions. Unless the request only plans, the settings stay locked until unlockSettings.
func (r *request) guardSettings() error {
	if _, err := r.raw(); err != nil { // a slow client must not hold the lock
		return err
	}
	match, noneMatch := r.Header.Values("If-Match"), r.Header.Values("If-None-Match")
	conditional := len(match)+len(noneMatch) > 0 && settingsAt(r.path) != nil
	if r.stage != planning && r.unlock == nil {
		vhost := ""
		if r.scope.at == atHost {
			vhost = r.names["vhost"]
		}
		r.unlock = r.api.Broker.Registry().LockSettings(vhost, conditional || r.stage == applying && r.Header.Get(api.TokenHeader) != api.AnyPlan)
	}
	if !conditional {
		return nil
	}
	switch tag := r.etag(); {
	case match != nil && tag == "":
		return errSettingDeleted
	case match != nil && !listsTag(match, tag):
		return errSettingChanged
	case tag != "" && listsTag(noneMatch, tag):
		return errSettingExists
	}
	return nil
}

// onlyCreates reports whether a declaration must fail if its queue or exchange exists. It needs no lock, since it never overwrites.
func (r *request) onlyCreates() bool { return r.Header.Get("If-None-Match") == "*" }

func (r *request) unlockSettings() {
	if r.unlock != nil {
		r.unlock()
		r.unlock = nil
	}
}

// listsTag accepts weak tags too, because a proxy that compresses an answer weakens its tag.
func listsTag(headers []string, tag string) bool {
	for one := range strings.SplitSeq(strings.Join(headers, ","), ",") {
		if one = strings.TrimSpace(one); one == "*" || strings.TrimPrefix(one, "W/") == tag {
			return true
		}
	}
	return false
}
