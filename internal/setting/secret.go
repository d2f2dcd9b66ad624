package setting

import (
	"regexp"
	"strings"
)

// Redacted replaces a secret in everything that is printed or recorded.
const Redacted = "REDACTED"

var secretOption = regexp.MustCompile(`(?is)^(.*?(password|passwd|token|secret)=).+`)

// HideSecret returns a text that may hold options of the form name=value. It puts Redacted in place of everything after
// the first name of a secret.
func HideSecret(option string) string { return secretOption.ReplaceAllString(option, "${1}"+Redacted) }

// IsSecret reports whether the option with this name holds a secret.
func IsSecret(name string) bool { return secretOption.MatchString(name + "=x") }

// HoldsLogin reports whether an address contains a user's name or a secret.
func HoldsLogin(addr string) bool {
	return strings.Contains(addr, "@") || secretOption.MatchString(addr)
}

// LoginInAddress is the remedy for an address that holds a login. The error must not repeat the address.
const LoginInAddress = "an address cannot hold a login, because reports show it; for another system, give " +
	"--system-option user=NAME and password-file=FILE, or token-file=FILE"
