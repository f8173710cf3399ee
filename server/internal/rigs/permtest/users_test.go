package permtest

// rights is a set of things that a user may do. It follows docs/reference/users.md, and RabbitMQ where that page is silent.
type rights uint32

const (
	logIn rights = 1 << iota // has valid credentials

	// Permissions in the tenant's virtual host.
	enter     // has a permission there, whatever its patterns
	own       // may configure, write and read the names in ownNames
	configure // any name
	write     // any name
	read      // any name
	topics    // no topic permission keeps it from the tenant's topics

	// Tags.
	manage
	makePolicies
	monitor
	administer
	impersonate

	isOwner // is the user who opened the tenant's connections
	byToken // has its permissions from a token

	// These follow from the others: see [rights.implied].
	anyPermission    // configure, write or read
	readOrWrite      // either of the two
	seeNames         // may learn the names of the tenant's objects by some protocol
	seeHost          // the API shows the virtual host
	seeConnections   // the API shows the owner's connections
	closeConnections // the API closes the owner's connections
	seePolicies      // the API shows the policies of the virtual host
	seeBridges       // the API shows the bridges of the virtual host
	seeBodies        // may read the tenant's messages, from a queue or from the log
	searchBodies     // the API's search finds the tenant's messages
	anyBranch        // may list, join and decide the XA branches of other users
)

const (
	anybody rights = 0

	narrow        = logIn | enter | own | topics
	permitted     = narrow | configure | write | read
	policymaker   = manage | makePolicies
	administrator = policymaker | monitor | administer
	everything    = permitted | administrator | impersonate
)

func (r rights) has(all rights) bool { return r&all == all }

// implied returns r with the rights that follow from it.
func (r rights) implied() rights {
	for right, follows := range map[rights]bool{
		anyPermission:    r&(configure|write|read) != 0,
		readOrWrite:      r&(read|write) != 0,
		seeNames:         r.has(enter) || r.has(monitor),
		seeHost:          r.has(manage|enter) || r.has(monitor),
		seeConnections:   r.has(manage|isOwner) || r.has(monitor),
		closeConnections: r.has(manage|isOwner) || r.has(administer),
		seePolicies:      r.has(makePolicies|enter) || r.has(administer),
		seeBridges:       r.has(makePolicies|enter) || r.has(monitor),
		seeBodies:        r.has(read) || r.has(administer),
		anyBranch:        r.has(write|read|topics) && !r.has(byToken),
		searchBodies:     r.has(manage|enter|read) || r.has(administer),
	} {
		if follows {
			r |= right
		}
	}
	return r
}

const (
	anyName = ".*"
	// ownNames are the objects that a user with narrow patterns may use. The tenant keeps no secret in them.
	ownNames = "^(mine|mqtt-subscription-mine|mqtt-shared-mine)"
	// otherTopics excludes the tenant's topics, but not a filter such as #, so only a check at delivery can enforce it.
	otherTopics = "^(?!plant)"
	allTags     = "administrator impersonator"
)

// patterns are the configure, write and read expressions of a permission.
type patterns [3]string

var (
	allNames  = patterns{anyName, anyName, anyName}
	onlyOwn   = patterns{ownNames, ownNames, ownNames}
	noNames   = patterns{"^$", "^$", "^$"}
	allScopes = []string{"configure:{vhost}/*/*", "write:{vhost}/*/*", "read:{vhost}/*/*", "tag:administrator", "tag:impersonator"}
	ownScopes = []string{
		"configure:{vhost}/mine*/*", "write:{vhost}/mine*/*", "read:{vhost}/mine*/*", "tag:management",
		"configure:{vhost}/mqtt-*-mine*", "write:{vhost}/mqtt-*-mine*", "read:{vhost}/mqtt-*-mine*",
	}
)

// kind is a column of the matrix.
type kind struct {
	name   string
	rights rights // for a kind that loses rights: those that are left

	// How the user is set up.
	tags       string
	permission patterns // the zero value is none
	elsewhere  bool     // the permission is for another virtual host
	fewTopics  bool     // topic permissions allow only otherTopics
	scopes     []string // the user logs in with a token that has these scopes
	ownersName bool
	byLDAP     bool // the directory checks its password
	anonymous  bool // the user sends no password

	// revoke takes rights away in the middle of a row, after it has opened its connections. Such a user starts with everything.
	revoke       func(*actor)
	expires      bool // revoke waits until the token expires
	disconnected bool // revoke must end the user's connections
}

var kinds = []kind{
	// The positive controls: every row works for at least one of these.
	{name: "owner", rights: permitted | policymaker | isOwner, ownersName: true},
	{name: "administrator", rights: everything, tags: allTags, permission: allNames},
	{name: "token", rights: everything | byToken, scopes: allScopes},

	{name: "no login", tags: allTags, permission: allNames, anonymous: true},
	{name: "no rights", rights: logIn},
	{name: "another virtual host", rights: logIn | policymaker, tags: "policymaker", permission: allNames, elsewhere: true},
	{name: "empty patterns", rights: logIn | enter | topics | manage, tags: "management", permission: noNames},
	{name: "narrow patterns", rights: narrow | manage, tags: "management", permission: onlyOwn},
	{name: "no configure", rights: permitted&^configure | manage, tags: "management", permission: patterns{ownNames, anyName, anyName}},
	{name: "no write", rights: permitted&^write | manage, tags: "management", permission: patterns{anyName, ownNames, anyName}},
	{name: "no read", rights: permitted&^read | manage, tags: "management", permission: patterns{anyName, anyName, ownNames}},
	{name: "topic permissions", rights: permitted&^topics | manage, tags: "management", permission: allNames, fewTopics: true},
	{name: "LDAP", rights: narrow | manage, tags: "management", permission: onlyOwn, byLDAP: true},
	{name: "token with the owner's name", rights: narrow | manage, scopes: ownScopes, ownersName: true},

	{name: "no tag", rights: permitted, permission: allNames},
	{name: "only management", rights: logIn | manage, tags: "management"},
	{name: "only policymaker", rights: logIn | policymaker, tags: "policymaker"},
	{name: "only monitoring", rights: logIn | manage | monitor, tags: "monitoring"},
	{name: "only administrator", rights: logIn | administrator, tags: "administrator"},

	{name: "patterns withdrawn", rights: everything &^ (configure | write | read), tags: allTags, permission: allNames, revoke: (*actor).narrow},
	{name: "topics withdrawn", rights: everything &^ topics, tags: allTags, permission: allNames, revoke: (*actor).restrictTopics},
	{name: "tags withdrawn", rights: permitted | manage, tags: allTags, permission: allNames, revoke: (*actor).demote},
	{name: "permission withdrawn", rights: logIn | manage, tags: allTags, permission: allNames, revoke: (*actor).shutOut},
	{name: "deleted", tags: allTags, permission: allNames, revoke: (*actor).delete},
	{name: "deleted, but still in LDAP", tags: allTags, permission: allNames, byLDAP: true, revoke: (*actor).delete},
	{name: "deleted and made again", tags: allTags, permission: allNames, revoke: (*actor).replace, disconnected: true},
	{name: "token expired", scopes: allScopes, revoke: (*actor).awaitExpiry, expires: true, disconnected: true},
}
