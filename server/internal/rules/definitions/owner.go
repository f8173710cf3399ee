package definitions

import "github.com/millrace-mq/millrace/server/internal/access"

// owner is the user whose permissions limit a bridge, or the links of a policy. The zero value means that the file names none.
type owner struct {
	login   access.SavedLogin // without a user id
	deleted bool              // the owner was not the user who now has the name
}

func (o *owner) isNamed() bool { return o.login.Name != "" }

// in returns the owner as a user of a state.
func (o *owner) in(s *access.State) access.SavedLogin {
	login := o.login
	if o.isNamed() && login.Backend == "" {
		login.ID = access.NoUser
		if user, ok := s.User(login.Name); ok && !o.deleted {
			login.ID = user.ID
		}
	}
	return login
}

// readOwner reads the field "owner" of a bridge or a policy.
func readOwner(item *record) (o owner) {
	field, ok := item.field("owner")
	if !ok || !field.is(object) {
		return o
	}
	r := field.record()
	if o.login.Name = r.name("name"); !o.isNamed() && r.hasNoFaults() {
		r.fault("the owner's name is empty")
	}
	o.deleted = r.flag("deleted", false)
	o.login.Backend, _ = r.optionalText("backend")
	o.login.Tags, _ = r.optionalText("tags")
	o.login.Rights, _ = r.optionalText("rights")
	if m, ok := r.field("expires"); ok {
		if o.login.Expires, ok = m.value.integer(); !ok {
			m.fault("expected an integer")
		}
	}
	r.reportUnknown()
	return o
}

// ExportOwner returns the field "owner" of a bridge or a policy. Without it, an import would lift the limits of the user's permissions.
func ExportOwner(s *access.State, login access.SavedLogin) map[string]any {
	fields := map[string]any{"name": login.Name}
	if login.Backend != "" {
		fields["backend"], fields["tags"], fields["rights"], fields["expires"] = login.Backend, login.Tags, login.Rights, login.Expires
	} else if _, exists := s.UserOf(login.Identity); !exists {
		fields["deleted"] = true
	}
	return fields
}
