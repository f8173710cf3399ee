package permtest

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// actorPrefix begins the name of every user that is created to play rows.
const actorPrefix = "actor-"

// actor is a user of some kind who plays rows against one tenant.
type actor struct {
	*tenant
	kind           *kind
	name, password string
	expiry         time.Time    // of its token
	session        *http.Cookie // nil until it has logged in to the console
	revoked        bool
}

// newActor creates a user. If its token is to expire, it lasts for at least lifetime.
func (t *tenant) newActor(k *kind, lifetime time.Duration) *actor {
	a := &actor{tenant: t, kind: k, name: fmt.Sprint(actorPrefix, t.serial.Add(1)), password: password}
	if k.ownersName {
		a.name = t.ownerName
	}
	switch {
	case k.expires:
		a.expiry = time.Now().Add(lifetime + time.Second).Truncate(time.Second)
		a.password = a.token(a.name, k.scopes, a.expiry)
	case k.scopes != nil:
		a.password = a.token(a.name, k.scopes, time.Now().Add(time.Hour))
	case !k.ownersName:
		a.create(password)
	}
	if k.byLDAP {
		a.password = directoryPassword
	}
	if k.anonymous {
		a.password = ""
	}
	return a
}

func (a *actor) create(password string) {
	definitions := object{"users": []object{{"name": a.name, "password": password, "tags": strings.Fields(a.kind.tags)}}}
	if p := a.kind.permission; p != (patterns{}) {
		vhost := a.vhost
		if a.kind.elsewhere {
			vhost = otherHost
		}
		definitions["permissions"] = []object{permission(a.name, vhost, p)}
	}
	a.admin("POST /api/definitions", definitions)
	if a.kind.fewTopics {
		a.restrictTopics()
	}
}

func permission(user, vhost string, p patterns) object {
	return object{"user": user, "vhost": vhost, "configure": p[0], "write": p[1], "read": p[2]}
}

func (a *actor) narrow() {
	a.admin("PUT /api/permissions/{vhost}/"+a.name, permission(a.name, a.vhost, onlyOwn))
}

func (a *actor) restrictTopics() {
	for _, exchange := range []string{"events", "amq.topic"} {
		a.admin("PUT /api/topic-permissions/{vhost}/"+a.name, object{"exchange": exchange, "write": otherTopics, "read": otherTopics})
	}
}

func (a *actor) demote() {
	a.admin("PUT /api/users/"+a.name, object{"password": password, "tags": "management"})
}

func (a *actor) shutOut() {
	a.demote()
	a.admin("DELETE /api/permissions/{vhost}/"+a.name, nil)
}

func (a *actor) delete() { a.admin("DELETE /api/users/"+a.name, nil) }

// replace deletes the user and adds a new one with the same name and rights.
func (a *actor) replace() {
	a.delete()
	a.create("another " + password)
}

func (a *actor) awaitExpiry() {
	idle(func() {
		for !time.Now().After(a.expiry) {
			brokertest.LetRealTimePass(time.Until(a.expiry))
		}
	})
}
