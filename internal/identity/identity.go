// Package identity authenticates the nodes, hosts and users of a witness. A peer is identified only by the single
// witness:// URI in its certificate:
//
//	witness://WITNESS/node/NAME            a node of the witness
//	witness://WITNESS/host/NAME            the agent of a database host
//	witness://WITNESS/user/ROLE/NAME       a person or a program; ROLE is viewer, operator or admin
//
// A user's URI may end with ?label=KEY=VALUE, several joined by &. The role then applies only to pairs with all
// of these labels. WITNESS is the name of the witness, which separates two witnesses that share a CA.
//
// The package is part of the protocol, because nodes, agents and clients must parse these URIs alike.
package identity

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/internal/protocol"
)

// Scheme is the URI scheme of identities.
const Scheme = "witness"

// Kind is the type of an identity.
type Kind string

// The kinds of identities.
const (
	Node Kind = "node"
	Host Kind = "host"
	User Kind = "user"
)

// Role is a user's permission level. Each role includes the previous one.
type Role string

// The roles of users.
const (
	Viewer   Role = "viewer"   // read-only
	Operator Role = "operator" // switchover, pause, resume
	Admin    Role = "admin"    // everything else
)

// roles returns all roles, least privileged first.
func roles() []Role { return []Role{Viewer, Operator, Admin} }

// Includes reports whether r has all permissions of other.
func (r Role) Includes(other Role) bool {
	mine := slices.Index(roles(), r)
	theirs := slices.Index(roles(), other)
	return theirs >= 0 && mine >= theirs
}

// Identity is a node, host or user. The zero value is anonymous.
type Identity struct {
	Witness string
	Kind    Kind
	Name    string
	Role    Role     // users only
	Labels  []string // KEY=VALUE, sorted; users only; empty: all pairs
}

// Limits on the identity in a certificate.
const (
	maxLabels = 16
)

// URI returns the identity as it appears in a certificate.
func (i Identity) URI() *url.URL {
	u := &url.URL{Scheme: Scheme, Host: i.Witness, Path: "/" + string(i.Kind) + "/" + i.Name}
	if i.Kind == User {
		u.Path = "/" + string(i.Kind) + "/" + string(i.Role) + "/" + i.Name
	}
	if len(i.Labels) > 0 {
		u.RawQuery = url.Values{"label": i.Labels}.Encode()
	}
	return u
}

// String formats the identity for display: "host db1", "user alice (operator, team=payroll)".
func (i Identity) String() string {
	switch {
	case i.Kind == "":
		return "nobody"
	case i.Kind != User:
		return string(i.Kind) + " " + i.Name
	}
	return fmt.Sprintf("user %s (%s)", i.Name, strings.Join(append([]string{string(i.Role)}, i.Labels...), ", "))
}

// IsZero reports whether the identity is anonymous.
func (i Identity) IsZero() bool { return i.Kind == "" }

// Equal reports whether all fields are equal.
func (i Identity) Equal(o Identity) bool { return i.URI().String() == o.URI().String() }

// Validate returns an error if the identity is malformed.
func (i Identity) Validate() error {
	if err := protocol.CheckName("the witness's name", i.Witness); err != nil {
		return err
	}
	if err := protocol.CheckName("the name of a "+string(i.Kind), i.Name); err != nil {
		return err
	}
	switch {
	case i.Kind != Node && i.Kind != Host && i.Kind != User:
		return fmt.Errorf("%q is not node, host or user", i.Kind)
	case i.Kind == User && !slices.Contains(roles(), i.Role):
		return fmt.Errorf("role %q is not viewer, operator or admin", i.Role)
	case i.Kind != User && (i.Role != "" || len(i.Labels) > 0):
		return fmt.Errorf("a %s has no role and no labels", i.Kind)
	case len(i.Labels) > maxLabels:
		return fmt.Errorf("more than %d labels", maxLabels)
	}
	for _, l := range i.Labels {
		if err := protocol.CheckLabel(l); err != nil {
			return err
		}
	}
	return nil
}

// Parse reads an identity from its URI.
func Parse(u *url.URL) (Identity, error) {
	bad := func(err error) (Identity, error) {
		return Identity{}, fmt.Errorf("identity %q: %w", u.String(), err)
	}
	if u.Scheme != Scheme || u.User != nil || u.Port() != "" || u.Fragment != "" || u.Opaque != "" {
		return bad(errors.New("an identity is witness://WITNESS/KIND/NAME"))
	}
	i := Identity{Witness: u.Host}
	switch parts := strings.Split(u.Path, "/"); {
	case len(parts) == 3 && parts[0] == "" && (parts[1] == string(Node) || parts[1] == string(Host)):
		i.Kind = Kind(parts[1])
		i.Name = parts[2]
	case len(parts) == 4 && parts[0] == "" && parts[1] == string(User):
		i.Kind, i.Role, i.Name = User, Role(parts[2]), parts[3]
	default:
		return bad(errors.New("the path is not /node/NAME, /host/NAME or /user/ROLE/NAME"))
	}
	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return bad(err)
	}
	// An unknown key could be a restriction added by a newer release.
	if _, ok := query["label"]; len(query) > 1 || (len(query) == 1 && !ok) {
		return bad(errors.New("only label may follow the question mark"))
	}
	i.Labels = slices.Sorted(slices.Values(query["label"]))
	if err := i.Validate(); err != nil {
		return bad(err)
	}
	return i, nil
}

// Of returns the identity in a certificate, which must have exactly one.
func Of(cert *x509.Certificate) (Identity, error) {
	var found Identity
	for _, u := range cert.URIs {
		if u.Scheme != Scheme {
			continue
		}
		i, err := Parse(u)
		if err != nil {
			return Identity{}, err
		}
		if !found.IsZero() {
			return Identity{}, errors.New("the certificate has two identities")
		}
		found = i
	}
	if found.IsZero() {
		return Identity{}, fmt.Errorf("the certificate of %q has no name that begins with %s://", cert.Subject, Scheme)
	}
	return found, nil
}
