package admin

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// userObject describes a user. An event stream never carries the password hash.
func (r *request) userObject(s *access.State, u access.User) object {
	hashing := cmp.Or(u.Hashing, access.SHA256)
	o := object{"name": u.Name, "hashing_algorithm": string(hashing), "tags": listOf(u.Tags), "limits": limitsObject(s.UserLimits(u.Name))}
	if !r.live {
		o["password_hash"] = u.PasswordHash
	}
	return o
}

func limitsObject(l access.Limits) object {
	o := object{}
	for name, n := range l {
		o[string(name)] = n
	}
	return o
}

func listUsers(r *request) (any, error) {
	s := r.api.Broker.Access()
	permitted := make(map[string]bool)
	for p := range s.Permissions() {
		permitted[p.User] = true
	}
	shutOut := r.URL.Path == "/api/users/without-permissions"
	var all []object
	for u := range s.Users() {
		if !shutOut || !permitted[u.Name] {
			all = append(all, r.userObject(s, u))
		}
	}
	return listingOf(all, "name"), nil
}

func showUser(r *request) (any, error) {
	s := r.api.Broker.Access()
	u, ok := s.User(r.names["user"])
	if !ok {
		return nil, notFound
	}
	return r.userObject(s, u), nil
}

func putUser(r *request, b *body) (_ any, err error) {
	if !b.has("tags") {
		return nil, badRequest("tags_not_present")
	}
	before, existed := r.api.Broker.Access().User(r.names["user"])
	u := access.User{Name: r.names["user"], Tags: b.tags("tags")}
	password, hash := b.text("password"), b.text("password_hash")
	switch {
	case b.fault != nil:
		return nil, b.fault
	case b.has("password") && b.has("password_hash"):
		return nil, badRequest("both_password_and_password_hash_are_provided")
	case b.has("password"):
		if password == "" {
			return nil, badRequest(`password is empty; to create a user without a password, send "password_hash": ""`)
		}
		if u.PasswordHash, err = access.HashPassword(rand.Reader, access.SHA256, password); err != nil {
			return nil, err
		}
		u.Hashing = access.SHA256
	case b.has("password_hash"):
		u.PasswordHash, u.Hashing = hash, cmp.Or(access.Hashing(b.text("hashing_algorithm")), access.HashingOf(hash))
	case existed: // only the tags change
		u.PasswordHash, u.Hashing = before.PasswordHash, before.Hashing
	}
	if b.fault != nil {
		return nil, b.fault
	}
	grants, err := grantsOf(b, u.Name)
	if err != nil {
		return nil, err
	}
	return done{created: !existed}, r.changeChecked(append([]access.Change{access.PutUser{User: u}}, grants...)...)
}

// grantsOf reads the optional fields permissions, by virtual host, and limits of a user's body.
func grantsOf(b *body, user string) (changes []access.Change, err error) {
	permissions := b.nested("permissions")
	for _, vhost := range slices.Sorted(maps.Keys(permissions.fields)) {
		one := permissions.nested(vhost)
		p := permissionOf(one, user, vhost)
		if err := cmp.Or(permissions.fault, one.fault); err != nil {
			return nil, err
		}
		changes = append(changes, access.SetPermission{Permission: p})
	}
	given, limits := b.nested("limits"), access.Limits{}
	for name := range given.fields {
		limits = with(limits, name, given.number(name, -1))
	}
	if len(given.fields) > 0 {
		changes = append(changes, access.SetUserLimits{User: user, Limits: limits})
	}
	return changes, cmp.Or(b.fault, given.fault)
}

func permissionOf(b *body, user, vhost string) access.Permission {
	b.need("configure", "write", "read")
	return access.Permission{User: user, VHost: vhost, Configure: b.text("configure"), Write: b.text("write"), Read: b.text("read")}
}

// change changes users, permissions and virtual hosts.
func (r *request) change(changes ...access.Change) error {
	if r.proposal != nil {
		r.proposal.Access = append(r.proposal.Access, changes...)
		return nil
	}
	return r.api.Broker.ChangeAccessBy(r.author(), changes...)
}

func (r *request) author() access.Author {
	return access.Author{User: r.user.Name, From: r.client.Peer, Plan: r.planNumber}
}

// checkPassword answers whether a user could log in from this machine.
func checkPassword(r *request, b *body) (any, error) {
	with := access.Credentials{Name: b.text("name"), Password: b.text("password")}
	if b.fault != nil {
		return nil, b.fault
	}
	if _, err := r.api.Broker.Control().Authenticate(with, true); err != nil {
		return nil, badRequest("invalid credentials")
	}
	return done{}, nil
}

func deleteUser(r *request) (any, error) {
	if _, err := showUser(r); err != nil {
		return nil, err
	}
	return done{}, r.change(access.DeleteUser{Name: r.names["user"]})
}

func deleteUsers(r *request) (any, error) {
	data, err := r.raw()
	if err == nil {
		err = r.admitJSON(data)
	}
	if err != nil {
		return nil, err
	}
	var asked struct{ Users []string }
	if err := json.Unmarshal(data, &asked); err != nil {
		return nil, badRequest("not_json: " + err.Error())
	}
	var changes []access.Change
	seen := make(map[string]bool)
	for _, name := range asked.Users {
		if _, ok := r.api.Broker.Access().User(name); ok && !seen[name] {
			seen[name] = true
			changes = append(changes, access.DeleteUser{Name: name})
		}
	}
	return done{}, r.change(changes...)
}

func permissionObject(p access.Permission) object {
	return object{"user": p.User, "vhost": p.VHost, "configure": p.Configure, "write": p.Write, "read": p.Read}
}

// concerns reports whether a permission is one that the path asks for.
func (r *request) concerns(user, vhost string) bool {
	wantedUser, ofUser := r.names["user"]
	wantedHost, inHost := r.names["name"]
	return (!ofUser || user == wantedUser) && (!inHost || vhost == wantedHost)
}

func listPermissions(r *request) (any, error) {
	if err := r.subjectsExist(); err != nil {
		return nil, err
	}
	var all []object
	for p := range r.api.Broker.Access().Permissions() {
		if r.concerns(p.User, p.VHost) {
			all = append(all, permissionObject(p))
		}
	}
	return listingOf(all, "user"), nil
}

// subjectsExist checks that the path's user and virtual host exist.
func (r *request) subjectsExist() error {
	s := r.api.Broker.Access()
	if name, ok := r.names["user"]; ok {
		if _, exists := s.User(name); !exists {
			return notFound
		}
	}
	if name, ok := r.names["name"]; ok {
		if _, exists := s.VHost(name); !exists {
			return notFound
		}
	}
	return nil
}

func showPermission(r *request) (any, error) {
	p, ok := r.api.Broker.Access().Permission(r.names["user"], r.names["name"])
	if !ok {
		return nil, notFound
	}
	return permissionObject(p), nil
}

// changeChecked is like change, but reports an invalid change as a bad request.
func (r *request) changeChecked(changes ...access.Change) error {
	if _, err := r.api.Broker.Access().ValidWith(changes...); err != nil {
		return badRequest(inWords(err))
	}
	return r.change(changes...)
}

// operationPrefix matches the name of a log operation, such as "user.put: ", which means nothing to the API's users.
var operationPrefix = regexp.MustCompile(`^[a-z_]+\.[a-z_]+: `)

// inWords returns the reason why a change is invalid.
func inWords(err error) string {
	text := err.Error()
	if f := knownFailure(err); f != nil && f.status == http.StatusBadRequest {
		text = fmt.Sprint(f.reason)
	}
	return operationPrefix.ReplaceAllString(text, "")
}

func putPermission(r *request, b *body) (any, error) {
	p := permissionOf(b, r.names["user"], r.names["name"])
	if b.fault != nil {
		return nil, b.fault
	}
	_, existed := r.api.Broker.Access().Permission(p.User, p.VHost)
	return done{created: !existed}, r.changeChecked(access.SetPermission{Permission: p})
}

func clearPermission(r *request) (any, error) {
	if _, err := showPermission(r); err != nil {
		return nil, err
	}
	return done{}, r.change(access.ClearPermission{User: r.names["user"], VHost: r.names["name"]})
}

func listTopicPermissions(r *request) (any, error) {
	if err := r.subjectsExist(); err != nil {
		return nil, err
	}
	all := []object{}
	for p := range r.api.Broker.Access().TopicPermissions() {
		if r.concerns(p.User, p.VHost) {
			all = append(all, object{"user": p.User, "vhost": p.VHost, "exchange": p.Exchange, "write": p.Write, "read": p.Read})
		}
	}
	if _, one := r.names["user"]; one && len(all) == 0 && r.names["name"] != "" {
		return nil, notFound
	}
	return listingOf(all, "user"), nil
}

func putTopicPermission(r *request, b *body) (any, error) {
	b.need("exchange", "write", "read")
	p := access.TopicPermission{
		User: r.names["user"], VHost: r.names["name"], Exchange: b.text("exchange"), Write: b.text("write"), Read: b.text("read"),
	}
	if b.fault != nil {
		return nil, b.fault
	}
	existed := false
	for old := range r.api.Broker.Access().TopicPermissions() {
		existed = existed || r.concerns(old.User, old.VHost) && old.Exchange == p.Exchange
	}
	return done{created: !existed}, r.changeChecked(access.SetTopicPermission{Permission: p})
}

func clearTopicPermissions(r *request) (any, error) {
	if _, err := listTopicPermissions(r); err != nil {
		return nil, err
	}
	if x, ok := r.names["exchange"]; ok {
		return done{}, r.change(access.ClearTopicPermission{User: r.names["user"], VHost: r.names["name"], Exchange: x})
	}
	return done{}, r.change(access.ClearTopicPermissions{User: r.names["user"], VHost: r.names["name"]})
}

// listUserLimits shows only their own limits to users who are not administrators.
func listUserLimits(r *request) (any, error) {
	s := r.api.Broker.Access()
	only, one := r.names["user"]
	if !r.user.MayAdminister() {
		if one && only != r.user.Name {
			return nil, r.check(administrator)
		}
		if l := s.UserLimits(r.user.Name); len(l) > 0 {
			return []object{{"user": r.user.Name, "value": limitsObject(l)}}, nil
		}
		return []object{}, nil
	}
	if _, exists := s.User(only); one && !exists {
		return nil, notFound
	}
	all := []object{}
	for u := range s.Users() {
		if l := s.UserLimits(u.Name); len(l) > 0 && (!one || u.Name == only) {
			all = append(all, object{"user": u.Name, "value": limitsObject(l)})
		}
	}
	return all, nil
}

// limitValue reads the number of a limit.
func (r *request) limitValue() (int64, error) {
	b, err := r.body()
	if err != nil {
		return 0, err
	}
	b.need("value")
	read := b.number
	if name := r.names["limit"]; strings.HasSuffix(name, "-bytes") || strings.HasSuffix(name, "-memory") {
		read = b.size
	}
	n := read("value", 0)
	return n, b.fault
}

// with returns a copy of the limits with one changed. A negative number removes it.
func with(l access.Limits, name string, n int64) access.Limits {
	next := access.Limits{}
	maps.Copy(next, l)
	next[access.Limit(name)] = n
	if n < 0 {
		delete(next, access.Limit(name))
	}
	return next
}

func setUserLimit(r *request) (any, error) {
	n, err := r.limitValue()
	if err != nil {
		return nil, err
	}
	l := with(r.api.Broker.Access().UserLimits(r.names["user"]), r.names["limit"], n)
	return done{}, r.changeChecked(access.SetUserLimits{User: r.names["user"], Limits: l})
}

func clearUserLimit(r *request) (any, error) {
	if err := r.subjectsExist(); err != nil {
		return nil, err
	}
	l := with(r.api.Broker.Access().UserLimits(r.names["user"]), r.names["limit"], -1)
	return done{}, r.changeChecked(access.SetUserLimits{User: r.names["user"], Limits: l})
}
