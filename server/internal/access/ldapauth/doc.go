// Package ldapauth checks passwords with an LDAP server. Tags and permissions stay with the broker's own user of the same name.
//
//	backend := ldapauth.New(ctx, ldapauth.Config{URLs: urls, UserPattern: "uid=${username},dc=example,dc=org"}, nil)
//	login, err := backend.Authenticate(credentials)
//
// Each login has its own connection and deadline, so none waits for another, and no bind outlasts its login. The library's goroutines end
// with that connection.
package ldapauth
