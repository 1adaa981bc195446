"""What all steps share: their context, connections, the audit trail, approvals and errors."""
