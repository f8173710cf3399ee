// Package mosquitto converts Mosquitto's password and ACL files to definitions with users, permissions and topic permissions. The result
// never allows more than the ACL. A line that cannot be converted safely is an error.
//
//	definitions, err := mosquitto.Convert(mosquitto.Source{Passwords: passwords, ACL: acl, VHost: "/"})
package mosquitto
