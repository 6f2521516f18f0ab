---
- name: Check whether the host has a certificate
  ansible.builtin.stat:
    path: /etc/witnessd/tls/tls.crt
  register: witnessd_certificate

- name: Create an enrollment token
  ansible.builtin.command:
    argv: [witnessctl, token, create, --host, "{{ inventory_hostname }}"]
  delegate_to: localhost
  become: false
  register: witnessd_token
  changed_when: true
  no_log: true
  when: not witnessd_certificate.stat.exists

- name: Set up the host
  ansible.builtin.command:
    argv: "{{ ['witness-agent', 'setup', '--host', inventory_hostname, '--witness', groups[witnessd_nodes] | join(','),
      '--partner', witnessd_partner] + (['--mirror'] if witnessd_mirror else [])
      + (['--replica'] if witnessd_replica else []) + witnessd_setup_options }}"
    stdin: "{{ witnessd_token.stdout | default('') }}"
  register: witnessd_setup
  changed_when: witnessd_setup.stdout is search('wrote|enrolled|fixed ')
