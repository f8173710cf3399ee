// Package contexts stores the brokers that 'millrace context' has saved, in the user's configuration folder.
package contexts
