package systems

import "testing"

// TestPlanKeepsNoSecret checks the options that go into a record, which gets published. The runs still need the secret.
func TestPlanKeepsNoSecret(t *testing.T) {
	given := map[string]map[string]string{"etcd": {"password": "made-up", "routing": "stock"}}
	got := withoutSecrets(given)["etcd"]
	if got["password"] == "made-up" || got["routing"] != "stock" || given["etcd"]["password"] != "made-up" {
		t.Errorf("recorded %v of %v", got, given)
	}
}
