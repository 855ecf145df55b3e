package moldau

import "testing"

func TestFreeAddressesDoesNotRepeatAnAddress(t *testing.T) {
	seen := map[string]bool{}
	for range 500 {
		addresses, err := FreeAddresses(1)
		if err != nil {
			t.Fatal(err)
		}
		if seen[addresses[0]] {
			t.Fatalf("%s was returned twice", addresses[0])
		}
		seen[addresses[0]] = true
	}
}
