// Package mosquitto converts Mosquitto's password and ACL files to definitions with equivalent users, permissions and
// topic permissions.
//
//	definitions, err := mosquitto.Convert(mosquitto.Source{Passwords: passwords, ACL: acl, VHost: "/"})
package mosquitto
