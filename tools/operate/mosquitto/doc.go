// Package mosquitto converts Mosquitto's files: the password and ACL files become definitions, and mosquitto.conf becomes a configuration
// file. The broker can load every result, and the permissions never allow more than the ACL did. A line that cannot be converted safely
// is an error. The package writes no files and runs no goroutines.
//
//	config, err := mosquitto.ReadConfig("/etc/mosquitto/mosquitto.conf")
//	result, err := mosquitto.Migrate(mosquitto.Source{Passwords: passwords, ACL: acl, Config: config, VHost: "/"})
package mosquitto
