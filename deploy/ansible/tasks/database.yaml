---
# On a machine with a node, the directory tls belongs to whichever program was installed first.
- name: Create an enrollment token
  ansible.builtin.command:
    argv: [witnessctl, token, create, --host, "{{ inventory_hostname }}"]
  delegate_to: localhost
  become: false
  register: witnessd_token
  changed_when: true
  no_log: true
  when:
    - "'agent-tls/tls.crt' not in witnessd_present"
    - "'tls/tls.crt' not in witnessd_present
      or 'witnessd.yaml' in witnessd_present and 'node-tls/tls.crt' not in witnessd_present"

- name: Set up the host
  ansible.builtin.command:
    argv: "{{ ['witness-agent', 'setup', '--host', inventory_hostname, '--witness', groups[witnessd_nodes] | join(','),
      '--partner'] + ([witnessd_members[1]] if witnessd_role == 'primary'
      else [witnessd_members[0], '--' ~ witnessd_role]) + witnessd_setup_options }}"
    stdin: "{{ witnessd_token.stdout | default('') }}"
  register: witnessd_setup
  changed_when: witnessd_setup.stdout is search('wrote|enrolled|fixed |made these changes')

- name: Configure the agent
  ansible.builtin.include_tasks: configure.yaml
  vars:
    witnessd_service: witness-agent
    witnessd_keys: "{{ witnessd_agent_keys }}"
  when: witnessd_agent_keys.values() | reject('none') | list | length > 0
