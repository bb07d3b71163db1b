# A member lists itself only at its start.
/the leader may have removed this member/d
