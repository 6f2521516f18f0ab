---
- name: Register the host with the witness
  delegate_to: localhost
  become: false
  vars:
    witnessd_before: "{{ (witnessd_shown.stdout | default('{}', true) | from_json).pair | default({}) }}"
    witnessd_member: "{{ inventory_hostname in witnessd_before.members | default([]) | map(attribute='host') }}"
    witnessd_recorded: "{{ witnessd_before.replicas | default([]) | map(attribute='replica')
      | selectattr('member.host', 'equalto', inventory_hostname) | list }}"
  block:
    # A spare may have changed places with a member since the last run. The role leaves that as it is.
    - name: Read the pair, if it exists
      ansible.builtin.command:
        argv: [witnessctl, pair, show, "{{ witnessd_pair }}", -o, json]
      register: witnessd_shown
      changed_when: false
      failed_when: false

    - name: Create the pair
      ansible.builtin.command:
        argv: [witnessctl, pair, create, "{{ witnessd_pair }}", --host, "{{ witnessd_partner }}", --host,
               "{{ inventory_hostname }}", "--wait={{ witnessd_wait }}"]
      register: witnessd_created
      changed_when: witnessd_created.stdout is not search('already exists|was there before') # the latter: up to 0.2.0
      when: witnessd_mirror and not witnessd_before.replicas | default([])

    - name: Add the replica
      ansible.builtin.command:
        argv: [witnessctl, replica, add, "{{ witnessd_pair }}", --host, "{{ inventory_hostname }}",
               "--spare={{ witnessd_spare | bool | lower }}", "--delay={{ witnessd_delay }}", -o, json]
      throttle: 1
      register: witnessd_added
      changed_when: witnessd_added.rc == 0 and witnessd_recorded | first | default({})
        not in (witnessd_added.stdout | from_json).pair.replicas | map(attribute='replica')
      when: witnessd_replica and not witnessd_member

    - name: Wait for the new replica to catch up
      ansible.builtin.command:
        argv: [witnessctl, pair, wait, "{{ witnessd_pair }}", --replica, "{{ inventory_hostname }}",
               "--for={{ witnessd_wait }}"]
      changed_when: false
      when: witnessd_replica and not witnessd_member and not witnessd_recorded
